//go:build ageing

package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/transport/wire"
)

const oneDay = 24 * time.Hour

// cosignPlugin drops the request's deadline, which cosign computes from the real clock.
const cosignPlugin = `#!/usr/bin/env bash
exec -a sigstore-kms-chancery chancery "$1" "$(jq -c 'del(.. | .ctxDeadline?)' <<<"$2")"
`

// survivalCluster is three nodes with one SoftHSM token each, operated through the command line.
type survivalCluster struct {
	*aged
	tokenDirs map[*node]string

	certs, sshCerts []issuedCredential
	bundles         []string // cosign signatures of the file "blob"
}

// issuedCredential is a certificate and its private key, in files that start with name.
type issuedCredential struct {
	name    string
	expires time.Time // wall time only, because the monotonic clock is not moved
	revoked bool
}

func startSurvivalCluster(t *testing.T) *survivalCluster {
	s := &survivalCluster{aged: &aged{clock: clockFile(t), lab: &lab{t: t, dir: t.TempDir()}}, tokenDirs: map[*node]string{}}
	s.pass(0)
	t.Cleanup(s.end)
	s.found(s.newNode())
	for range 2 {
		n := s.newNode()
		s.enrol(n)
		s.promote(n)
		s.waitReady(n, "?for=sign")
	}
	if err := os.WriteFile(s.path("sigstore-kms-chancery"), []byte(cosignPlugin), 0o700); err != nil {
		t.Fatal(err)
	}
	s.sh(`ln -s %s chancery
		chancery principal grant admin --role 'signer:*'
		chancery profile show client -o json | jq '.terms | .max_validity = "90d"' >profile.json
		chancery profile set client --file profile.json
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout nginx.key -out nginx.pem -days 365 -subj /CN=localhost
		ssh-keygen -q -t ed25519 -N '' -f host`, binary(t))
	return s
}

func (s *survivalCluster) newNode() *node {
	token := hsmtest.NewSoftHSM(s.t, "node")
	s.env = token.Env()
	s.keystores = append(s.keystores[:len(s.nodes)], fmt.Sprintf("driver = \"pkcs11\"\nmodule = %q\ntoken_label = \"node\"\npin_file = %q", token.Module, token.PINFile("node")))
	n := s.layOut()
	s.tokenDirs[n] = filepath.Dir(token.Conf)
	return n
}

// destroy kills a node and deletes its disk and its PKCS#11 token.
func (s *survivalCluster) destroy(n *node) {
	s.t.Logf("day %d: destroying %s", s.moved/oneDay, n.name)
	n.Kill()
	if err := errors.Join(os.RemoveAll(n.dir), os.RemoveAll(s.tokenDirs[n])); err != nil {
		s.t.Fatal(err)
	}
	s.nodes = s.others(n)
	s.admin.Close()
	s.admin = s.client()
	s.leader()
	for _, other := range s.nodes {
		s.waitReady(other, "?for=sign")
	}
}

func (s *survivalCluster) replaceNode(lost *node) {
	s.sh(`rm -f join.token; chancery node token --replace %s --out join.token`, lost.name)
	n := s.newNode()
	n.must("join", "--config", n.config, "--token-file", s.path("join.token"))
	n.start(s.t)
	s.waitReady(n, "?for=sign")
	s.writeBundle()
	s.sh(`chancery node wait %s`, n.name)
}

// advance moves the clock in steps that are shorter than a CRL's lifetime. After each step it
// waits until the nodes have done what was due.
func (s *survivalCluster) advance(total time.Duration) {
	for ; total > 0; total -= 2 * oneDay {
		s.pass(min(total, 2*oneDay))
		s.writeBundle()
		s.do("a log entry that wakes the background loops", func() error {
			_, err := s.try(`chancery key confirm corp --reason 'internal TLS'`)
			return err
		})
		for _, n := range s.nodes {
			s.waitReady(n, "?for=sign")
		}
		s.awaitCRLs()
		s.do("node certificates that outlast the next step", func() error {
			_, err := s.try(`chancery status -o json | jq -e 'all(.problems[]; .code != "certificate_expiring")'`)
			return err
		})
	}
}

// awaitCRLs waits until every node serves the current CRL of each CA that has a running holder.
func (s *survivalCluster) awaitCRLs() {
	for _, n := range s.nodes {
		c := s.client(n)
		s.do("current CRLs on "+n.name, func() error {
			issuers, err := c.Issuers(s.t.Context())
			for _, issuer := range issuers.Items {
				for _, ca := range issuer.CAs {
					if ca.InUse && !ca.CRL.Blocked && (ca.CRL.Overdue || ca.CRL.Outdated || ca.CRL.NextUpdate == 0) {
						return fmt.Errorf("%s: %+v", issuer.Name, ca)
					}
				}
			}
			return err
		})
		c.Close()
	}
}

func (s *survivalCluster) problems() []wire.Problem {
	var status wire.Status
	if err := json.Unmarshal([]byte(s.sh(`chancery status -o json`)), &status); err != nil {
		s.t.Fatal(err)
	}
	return status.Problems
}

// wantCritical compares the critical problems, each as "code subject", in sorted order.
func (s *survivalCluster) wantCritical(want ...string) {
	s.t.Helper()
	var got []string
	for _, p := range s.problems() {
		s.t.Logf("day %d: %s: %s", s.moved/oneDay, p.Severity, p.Message)
		if p.Severity == wire.Critical {
			got = append(got, p.Code+" "+p.Subject)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		s.t.Fatalf("critical problems = %q, want %q", got, want)
	}
}

// try runs a shell script as the admin and returns its output. $NOW prefixes a C program to give
// it the moved clock.
func (s *survivalCluster) try(format string, args ...any) (string, error) {
	var addrs []string
	for _, n := range s.nodes {
		addrs = append(addrs, "https://"+n.api)
	}
	script := fmt.Sprintf(format, args...)
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", script)
	cmd.Dir = s.dir
	r := finish(s.t, cmd, []string{"PATH=" + s.dir + ":/usr/sbin:" + os.Getenv("PATH"), "HOME=" + s.dir, "CHANCERY_CONFIG_DIR=" + s.dir, "CHANCERY_ADDRS=" + strings.Join(addrs, ","),
		"CHANCERY_CA=ca.pem", "CHANCERY_CERT=admin/admin.crt", "CHANCERY_CERT_KEY=admin/admin.key", fmt.Sprintf("NOW=faketime -f +%d", s.moved/time.Second)}, cmd.Run)
	if r.code != 0 {
		return r.stdout + r.stderr, fmt.Errorf("day %d: %s: exit %d\n%s%s", s.moved/oneDay, script, r.code, r.stdout, r.stderr)
	}
	return r.stdout, nil
}

func (s *survivalCluster) sh(format string, args ...any) string {
	s.t.Helper()
	out, err := s.try(format, args...)
	if err != nil {
		s.t.Fatal(err)
	}
	return out
}

// expect runs a script whose output must contain want, whatever its exit code.
func (s *survivalCluster) expect(want, format string, args ...any) {
	s.t.Helper()
	if out, _ := s.try("exec 2>&1\n"+format, args...); !strings.Contains(out, want) {
		s.t.Fatalf("day %d: %s: output lacks %q:\n%s", s.moved/oneDay, fmt.Sprintf(format, args...), want, out)
	}
}
