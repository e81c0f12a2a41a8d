//go:build ageing

package integration

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	endian "encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Two years pass in steps, and at each step a node is restarted. A node's certificate
// lives seven days.
const (
	ageStep  = 5 * 24 * time.Hour
	ageSteps = 146
	replaced = 2  // steps between the removal of one node and of the next
	checked  = 24 // steps between two looks at everything
)

// aged is a cluster whose years pass. The wall clock of all processes, and of this test, is
// moved by one file (scripts/test/clock-overlay).
type aged struct {
	*lab
	clock   []byte // the file, mapped
	moved   time.Duration
	revoked []string // names of keys that must never sign again
	joined  string   // the node that joined last, until the next step
	issuer  string   // that issues now
	cert    string   // serial of the certificate in use
	figures []figures
}

// figures of the whole cluster; each must stay what it was, but for the log, which keeps
// all that has happened.
type figures struct {
	day, leaves                   int
	memory, files, certificates   int // resident bytes, open files, CA certificates in a bundle; the most of a node
	raftBytes, stateBytes, audits int64
}

func TestAgeing(t *testing.T) {
	random := seeded(t)
	a := &aged{clock: clockFile(t)}
	a.lab = startCluster(t, 3)
	a.createKey("lasting", "")
	a.createIssuer("web")
	for step := range ageSteps {
		a.pass(ageStep)
		if step == ageSteps/2 { // the founder goes, and with it the root that it holds
			a.replace(0)
			a.createIssuer("web2")
		} else if step%replaced == 0 {
			a.replace(1)
		} else {
			a.joined = ""
			n := a.nodes[step%len(a.nodes)]
			n.stop(t)
			n.start(t)
		}
		a.year(step)
		if step%checked == checked-1 {
			w := startWorkload(a.lab, random)
			settleFor(random, 10*time.Second)
			eventually(t, patience, "a signature", func() string {
				if w.mu.Lock(); len(w.signed) == 0 {
					defer w.mu.Unlock()
					return fmt.Sprintf("%d operations, and none signs", len(w.history))
				}
				w.mu.Unlock()
				return ""
			})
			w.finish()
			w.check(t)
			a.measure()
		}
	}
	a.compare()

	a.monthOff()
}

// TestMonthOff: all machines are switched off for 30 days, and their certificates end meanwhile.
func TestMonthOff(t *testing.T) {
	a := &aged{clock: clockFile(t), lab: startCluster(t, 3)}
	a.createKey("lasting", "")
	a.agree()
	a.monthOff()
}

func (a *aged) monthOff() {
	t := a.t
	t.Helper()
	t.Log("all nodes are off for 30 days")
	for _, n := range a.nodes {
		n.stop(t)
	}
	a.pass(30 * 24 * time.Hour)
	began := time.Now()
	for _, n := range a.nodes {
		n.start(t)
	}
	a.renewClient()
	for _, n := range a.nodes {
		a.mustSign(n, "lasting")
	}
	t.Logf("all sign %s after the start", time.Since(began).Round(time.Millisecond))
}

// clockFile is the file that moves the clocks.
func clockFile(t *testing.T) []byte {
	t.Helper()
	f, err := os.OpenFile(os.Getenv("WALL_CLOCK"), os.O_RDWR, 0)
	if err != nil {
		t.Fatalf("the clock cannot be moved, use make ageing: %v", err)
	}
	defer f.Close()
	b, err := syscall.Mmap(int(f.Fd()), 0, 8, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func (a *aged) pass(d time.Duration) {
	a.moved += d
	endian.NativeEndian.PutUint64(a.clock, uint64(a.moved/time.Second))
}

// year does what users do all the year round.
func (a *aged) year(step int) {
	t := a.t
	t.Helper()
	for _, n := range a.nodes {
		a.waitReady(n, "?for=sign")
		if n.name != a.joined { // its key pairs are published for a day before they sign
			a.mustSign(n, "lasting")
		}
	}
	if step%6 == 0 {
		a.renewClient()
		a.do("rotate", func() error {
			_, err := a.admin.Rotate(ctx(t), "lasting", wire.Rotate{}, client.Wait(wire.Committed, 0))
			if wire.CodeOf(err) == wire.RotationOpen {
				return nil // the last one waits for its lead
			}
			return err
		})
		name := fmt.Sprintf("short-%d", step)
		a.createKey(name, "")
		a.do("revoke "+name, func() error {
			_, err := a.admin.Revoke(ctx(t), name, wire.Revoke{Reason: lifecycle.KeyCompromise})
			return err
		})
		a.revoked = append(a.revoked, name)
	}
	for _, n := range a.nodes {
		if name := a.revoked[step%len(a.revoked)]; wire.CodeOf(second(a.sign(n, name, "never"))) == "" {
			t.Fatalf("%s signed with %s, which was revoked", n.name, name)
		}
	}
	a.issue()
}

func second[T any](_ T, err error) error { return err }

func (a *aged) do(what string, f func() error) {
	a.t.Helper()
	eventually(a.t, 30*time.Second, what, func() string {
		if err := f(); err != nil {
			return err.Error()
		}
		return ""
	})
}

// issue gives the service its next certificate and revokes the last one.
func (a *aged) issue() {
	t := a.t
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{"www.example.com"}}, key)
	if err != nil {
		t.Fatal(err)
	}
	csr := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))
	last := a.cert
	a.do("issue a certificate", func() error {
		c, err := a.admin.IssueCertificate(ctx(t), a.issuer, wire.IssueCertificate{Profile: "server", CSR: csr})
		if err == nil {
			a.cert = c.Serial
		}
		return err
	})
	if last == "" {
		return
	}
	a.do("revoke the last certificate", func() error {
		_, err := a.admin.RevokeCertificates(ctx(t), wire.RevokeCertificates{Issuer: a.issuer, Serials: []string{last}, Reason: lifecycle.Superseded})
		if wire.CodeOf(err) == wire.NotFound {
			return nil // it has ended
		}
		return err
	})
}

// createIssuer makes an issuer below a root that the oldest node holds.
func (a *aged) createIssuer(name string) {
	a.t.Helper()
	a.issuer, a.cert = name, ""
	for _, is := range []wire.CreateIssuer{{Name: name + "-root", Kind: lifecycle.RootIssuer, Node: a.nodes[0].name}, {Name: name, Kind: lifecycle.IssuingIssuer, Parent: name + "-root"}} {
		is.Owner, is.Reason = "pki@example.com", "ageing"
		if _, err := a.admin.CreateIssuer(ctx(a.t), is); err != nil {
			a.t.Fatal(err)
		}
	}
}

// replace lets a node in and removes one; the first are members for the longest time.
func (a *aged) replace(i int) {
	t := a.t
	t.Helper()
	a.renewClient()
	next := a.join()
	a.promote(next)
	a.joined = next.name
	a.do(next.name+" has its key pair", func() error {
		k, err := a.admin.Key(ctx(t), "lasting")
		if err != nil {
			return err
		}
		// The lead starts at publication, so the clock must not move before that.
		published := func(i wire.Instance) bool { return i.Node == next.name && !i.PublishedAt.IsZero() }
		for _, v := range k.Versions {
			if v.State == lifecycle.Active && slices.ContainsFunc(v.Instances, published) {
				return nil
			}
		}
		return errors.New("not published yet")
	})
	old := a.nodes[i]
	a.do("remove "+old.name, func() error {
		_, err := a.admin.RemoveNode(ctx(t), old.name, wire.RemoveNode{Reason: "it is old"})
		if wire.CodeOf(err) == wire.NodeNotFound {
			return nil
		}
		return err
	})
	old.Kill()
	if err := os.RemoveAll(old.dir); err != nil {
		t.Fatal(err)
	}
	a.nodes = slices.Delete(a.nodes, i, i+1)
	a.renewClient()
}

// renewClient does what a person does who comes back: the CA bundle anew, and a token,
// because the certificate of init ends after a year.
func (a *aged) renewClient() {
	t := a.t
	t.Helper()
	a.writeBundle()
	a.admin.Close()
	a.admin = a.client()
	a.do("a new token", func() error {
		made, err := a.admin.CreateToken(ctx(t), wire.CreateToken{Principal: "admin", TTL: 60 * lifecycle.Day})
		if err != nil || made.Secret == "" {
			return errors.Join(err, errors.New("there is no secret in the answer"))
		}
		a.token = a.path("admin", "token")
		return os.WriteFile(a.token, []byte(made.Secret), 0o600)
	})
	a.admin.Close()
	a.admin = a.client()
}

func (a *aged) measure() {
	t := a.t
	t.Helper()
	f := figures{day: int(a.moved.Hours() / 24)}
	for _, n := range a.nodes {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
		if err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(string(status), "VmRSS:")
		kib, err := strconv.Atoi(strings.Fields(rest)[0])
		if err != nil {
			t.Fatal(err)
		}
		open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.PID()))
		if err != nil {
			t.Fatal(err)
		}
		bundle, err := os.ReadFile(n.data("identity", "bundle.pem"))
		if err != nil {
			t.Fatal(err)
		}
		f.memory, f.files = max(f.memory, kib<<10), max(f.files, len(open))
		f.certificates = max(f.certificates, strings.Count(string(bundle), "BEGIN CERTIFICATE"))
		f.raftBytes, f.stateBytes = max(f.raftBytes, size(t, n.data("raft"))), max(f.stateBytes, size(t, n.data("state")))
		f.audits = max(f.audits, size(t, n.data("audit")))
	}
	s, err := a.admin.Status(ctx(t))
	if err != nil {
		t.Fatal(err)
	}
	f.leaves = int(s.Position.LogSize)
	a.figures = append(a.figures, f)
	t.Logf("day %d: %d entries of the lifecycle log; the most of a node: memory %d MiB, %d open files, %d CA certificates, raft %d KiB, state %d KiB, audit %d KiB",
		f.day, f.leaves, f.memory>>20, f.files, f.certificates, f.raftBytes>>10, f.stateBytes>>10, f.audits>>10)
}

func size(t *testing.T, dir string) (sum int64) {
	t.Helper()
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err == nil {
			sum += info.Size()
		}
		return err
	})
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return sum
}

// compare wants the last figures to be what the first were, and the state file to have
// grown as the log that it holds.
func (a *aged) compare() {
	first, last := a.figures[0], a.figures[len(a.figures)-1]
	grown := float64(last.leaves) / float64(first.leaves)
	for _, f := range []struct {
		what        string
		first, last float64
		atMost      float64
	}{
		{"memory", float64(first.memory), float64(last.memory), 1.5},
		{"open files", float64(first.files), float64(last.files), 1.5},
		{"CA certificates", float64(first.certificates), float64(last.certificates), 1.5},
		{"raft's files", float64(first.raftBytes), float64(last.raftBytes), max(1.5, grown)},
		{"the state file", float64(first.stateBytes), float64(last.stateBytes), max(1.5, grown)},
	} {
		if f.last > f.first*f.atMost {
			a.t.Errorf("%s grew from %.0f to %.0f, while the log grew %.1f times", f.what, f.first, f.last, grown)
		}
	}
}
