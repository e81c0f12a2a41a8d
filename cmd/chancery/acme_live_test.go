//go:build extended && !clientonly && !windows

package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// TestACMEClients lets certbot and lego, as Debian has them, get certificates of a cluster:
// from each node, through a proxy that takes another node for each connection, and with a
// node killed.
func TestACMEClients(t *testing.T) {
	t.Parallel()
	s := startACME(t, "--custody", "distributed") // so that one node's key can be revoked
	for i, node := range s.nodes {
		s.certbot(node, fmt.Sprintf("node%d", i+1))
	}
	balancer := s.balance()
	s.certbot(balancer, "spread")
	s.lego(balancer, "lego")
	s.refuses(balancer, "spread")
	s.run("chancery key revoke corp --node n2 --reason keyCompromise --comment drill")
	s.lego(s.nodes[1], "moved")                    // n2 cannot sign any more, and sends on to who can
	s.run("chancery acme rotate-secret --at-once") // an account outlives the secret that its binding was made with

	s.run(`chancery dev kill 1 --dir "$DEV"`)
	s.nodes = s.nodes[1:]
	s.run("certbot --config-dir spread --work-dir spread --logs-dir spread renew --force-renewal --no-random-sleep-on-renew")
	s.lego(balancer, "later")
	// One certificate for each order: the loss of the leader has nothing signed twice. What was signed
	// while this machine stood still is too old to be given out, and is revoked.
	s.run(`chancery cert list -o json > list.json
jq -e '[.items[] | select(.requester == "web-01")] | (map(select(.status == (if .issuer_node == "n2" then "unverifiable" else "good" end))) | length == 8) and length < 11' list.json || { cat list.json; exit 1; }`)
}

// acmeShell is where the clients run.
type acmeShell struct {
	*testing.T
	dir   string
	env   []string
	nodes []string // public listeners that are up
}

// startACME starts a cluster whose issuer corp speaks ACME; web-01 may have names under corp.test.
// The flags are for the creation of the issuer.
func startACME(t *testing.T, flags ...string) *acmeShell {
	t.Helper()
	s := &acmeShell{T: t, dir: t.TempDir(), env: append(os.Environ(), startCluster(t)...)}
	for _, kv := range s.env {
		k, v, _ := strings.Cut(kv, "=")
		switch k {
		case "DEV":
			s.env = append(s.env, "PATH="+filepath.Dir(v)+":"+os.Getenv("PATH"))
		case "CHANCERY_CA":
			s.env = append(s.env, "REQUESTS_CA_BUNDLE="+v, "LEGO_CA_CERTIFICATES="+v)
		case "CHANCERY_PUBLIC":
			for _, node := range strings.Split(v, ",") {
				s.nodes = append(s.nodes, strings.TrimPrefix(node, "http://"))
			}
		}
	}
	s.run(`chancery issuer create corp --node n1 --owner pki@example.com --reason 'internal TLS' ` + strings.Join(flags, " ") + `
until chancery issuer show corp --roots root.pem && chancery issuer show corp -o json | jq -e '[.instances[] | .subject != null] | all'; do sleep 0.2; done
cat > web.json <<END
{"usage": ["digitalSignature", "keyEncipherment"], "extended_usage": ["serverAuth"], "keys": ["P-256", "RSA-2048"], "default_validity": "30d", "max_validity": "90d",
 "names": [{"requester": "web-*", "dns": ["**.corp.test", "**.corp.internal"]}]}
END
chancery profile set web --file web.json
chancery issuer set corp --acme web
chancery principal add web-01 --role signer:corp`)
	return s
}

func (s *acmeShell) try(script string) (string, error) {
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir, cmd.Env = s.dir, s.env
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *acmeShell) run(script string) {
	s.Helper()
	if out, err := s.try(script); err != nil {
		logs, _ := filepath.Glob(filepath.Join(s.dir, "*", "letsencrypt.log")) // best effort
		for _, file := range logs {
			log, _ := os.ReadFile(file)
			s.Logf("the end of %s:\n%s", file, log[max(0, len(log)-2000):])
		}
		s.Fatalf("%s\n%v\n%s", script, err, out)
	}
}

func bind(then string) string {
	return "rm -f eab && chancery acme bind web-01 --issuer corp --out eab && . ./eab && " + then
}

// certbot gets a certificate with an account of its own.
func (s *acmeShell) certbot(server, name string) {
	s.Helper()
	s.run(bind(fmt.Sprintf(`certbot certonly -n --config-dir %[2]s --work-dir %[2]s --logs-dir %[2]s --server https://%[1]s/acme/corp/directory --agree-tos -m web@example.com \
  --eab-kid $ACME_EAB_KID --eab-hmac-key $ACME_EAB_HMAC_KEY --standalone -d %[2]s.corp.test -d www.%[2]s.corp.test
openssl verify -CAfile root.pem -untrusted %[2]s/live/%[2]s.corp.test/chain.pem %[2]s/live/%[2]s.corp.test/cert.pem`, server, name)))
}

func (s *acmeShell) lego(server, name string) {
	s.Helper()
	s.run(bind(fmt.Sprintf(`lego --path %[2]s --server https://%[1]s/acme/corp/directory --accept-tos --email web@example.com --eab --kid $ACME_EAB_KID --hmac $ACME_EAB_HMAC_KEY \
  --http --domains %[2]s.corp.test run
openssl verify -CAfile root.pem -untrusted %[2]s/certificates/%[2]s.corp.test.issuer.crt %[2]s/certificates/%[2]s.corp.test.crt`, server, name)))
}

// refuses wants the reason where the client writes it.
func (s *acmeShell) refuses(server, name string) {
	s.Helper()
	out, err := s.try(fmt.Sprintf(`certbot certonly -n --config-dir %[2]s --work-dir %[2]s --logs-dir %[2]s --server https://%[1]s/acme/corp/directory --standalone -d www.example.com`, server, name))
	log, logErr := os.ReadFile(filepath.Join(s.dir, name, "letsencrypt.log"))
	if err == nil || logErr != nil || !strings.Contains(string(log), "does not give web-01 the DNS name www.example.com") {
		s.Errorf("a name outside the rules: %v, %v\n%s", err, logErr, out)
	}
}

// balance is a proxy that takes the next node that is up for each connection.
func (s *acmeShell) balance() (address string) {
	s.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = l.Close() })
	nodes, turn := append([]string(nil), s.nodes...), atomic.Uint64{}
	go func() {
		for {
			client, err := l.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			for range nodes {
				node, err := net.Dial("tcp", nodes[turn.Add(1)%uint64(len(nodes))])
				if err == nil {
					go pipe(client, node)
					go pipe(node, client)
					break
				}
			}
		}
	}()
	return l.Addr().String()
}

func pipe(from, to net.Conn) {
	_, _ = io.Copy(to, from) // one of them has gone: so does the other
	_ = to.Close()
}
