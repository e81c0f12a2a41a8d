//go:build ageing

package integration

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/store"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestRestoreLargeState measures how long it takes from an encrypted backup of 1 GB until three
// nodes sign again, which have lost their disks and kept their HSMs.
func TestRestoreLargeState(t *testing.T) {
	const certificates = 700_000
	a := &aged{lab: startCluster(t, 3)}
	c := a.lab
	c.createKey("ci", "")
	a.createIssuer("web")
	if _, err := c.admin.AddPrincipal(ctx(t), wire.AddPrincipal{Name: "svc", Kind: lifecycle.Service, Roles: []string{"signer:web"}}); err != nil {
		t.Fatal(err)
	}
	env := []string{"CHANCERY_ADDRS=" + c.nodes[0].api, "CHANCERY_CA=" + c.path("ca.pem"), "CHANCERY_CERT=" + c.path("admin", "admin.crt"), "CHANCERY_CERT_KEY=" + c.path("admin", "admin.key")}
	eventually(t, 30*time.Second, "CA certificates", func() string {
		if r := run(t, env, "issuer", "list"); !regexp.MustCompile(`(?m)^web .*3/3`).MatchString(r.stdout) {
			return r.stdout + r.stderr
		}
		return ""
	})
	c.agree()
	recipient := strings.TrimSpace(must(t, nil, "backup", "create-key", c.path("backup.key"), "-o", "name").stdout)
	s, err := store.Open(t.TempDir(), store.Options{Fatal: func(err error) { t.Error(err) }, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close() // the test has what it needs
	snap, err := c.admin.Snapshot(ctx(t))
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := s.Restore(snap); err != nil {
		t.Fatal(err)
	}
	issueInto(t, s, certificates)
	backup := c.path("state.age")
	encryptState(t, s, recipient, backup)
	for _, n := range c.nodes {
		n.Kill()
		if err := os.Rename(n.data(), filepath.Join(n.dir, "lost")); err != nil {
			t.Fatal(err)
		}
	}

	began := time.Now()
	since := func(what string) { t.Logf("%s after %s", what, time.Since(began).Round(time.Second)) }
	first := c.nodes[0]
	must(t, nil, "restore", backup, "--unverified", "--identity", c.path("backup.key"), "--config", first.config, "--sign-as", c.path("admin", "admin.key"))
	since("restored")
	plugIn(t, first)
	c.startRestored(first)
	c.admin.Close()
	c.admin = c.client()
	command := func(args ...string) {
		a.do(strings.Join(args, " "), func() error {
			if r := run(t, env, args...); r.code != 0 {
				return errors.New(r.stdout + r.stderr)
			}
			return nil
		})
	}
	command("cluster", "confirm-recovery", "--comment", "looked at the tickets")
	sign := func(n *node) {
		eventually(t, 5*time.Minute, n.name+" signs", func() string {
			if _, err := c.sign(n, "ci", "again"); err != nil {
				return err.Error()
			}
			return ""
		})
		since(n.name + " signs")
	}
	sign(first)
	for _, n := range c.nodes[1:] {
		token := filepath.Join(n.dir, "join-token")
		command("node", "token", "--adopt", n.name, "--voter", "--out", token)
		n.must("join", "--adopt", "--config", n.config, "--token-file", token)
		plugIn(t, n)
		n.start(t)
		sign(n)
	}
}

// issueInto adds certificates to a state as the nodes would.
func issueInto(t *testing.T, s *store.Store, certificates int) {
	t.Helper()
	const batch = 200
	var in *lifecycle.Instance
	var node *lifecycle.Node
	for _, node = range s.View().Nodes() {
		if in = s.View().Instance("web", 1, node.ID); in != nil {
			break
		}
	}
	index, at := s.Position().Index, s.View().Clock()
	hash := func(b []byte) []byte { sum := sha256.Sum256(b); return sum[:] }
	entry := func(body command.Body) store.Entry {
		data, err := (&command.Command{Header: command.Header{At: at, Actor: "node:" + node.Name, Node: node.ID}, Body: body}).Encode()
		if err != nil {
			t.Fatal(err)
		}
		index++
		return store.Entry{Index: index, Data: data}
	}
	for first := 0; first < certificates; first += batch {
		at++
		announce, record := &command.IssueIntents{Node: node.ID}, &command.RecordIssued{Node: node.ID}
		for n := first; n < first+batch; n++ {
			serial, name := lifecycle.NewSerial(at, [13]byte(hash(fmt.Append(nil, n)))), fmt.Sprintf("h%d.example.com", n)
			spki := append([]byte{0x30, 91}, fmt.Appendf(nil, "%091d", n)...)
			from := at - at%1000 // certificates have whole seconds
			der, tbs := fsmtest.Certificate(serial, spki, from, from.Add(90*lifecycle.Day))
			announce.Items = append(announce.Items, command.IssueItem{Serial: serial, Issuer: "web", Version: 1, KID: in.KID, Profile: "server", ProfileHash: hash([]byte("server")),
				TBSHash: hash(tbs), SPKIHash: hash(spki), Subject: name, DNS: []string{name}, NotBefore: from, NotAfter: from.Add(90 * lifecycle.Day), DeadlineAt: at.Add(lifecycle.Minute), Requester: "svc"})
			record.Items = append(record.Items, command.IssuedItem{Serial: serial, DER: der})
		}
		outcomes, err := s.ApplyBatch([]store.Entry{entry(announce), entry(record)})
		if err != nil {
			t.Fatal(err)
		}
		for _, o := range outcomes {
			for _, g := range append(o.Groups, state.GroupOutcome{Code: o.Code, Detail: o.Detail}) {
				if g.Code != "" {
					t.Fatalf("a certificate was refused: %s %s", g.Code, g.Detail)
				}
			}
		}
	}
}

// encryptState writes a state as a backup.
func encryptState(t *testing.T, s *store.Store, recipient, path string) {
	t.Helper()
	to, err := age.ParseX25519Recipient(recipient)
	if err != nil {
		t.Fatal(err)
	}
	snap, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snap.Release()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	var out io.WriteCloser
	if out, err = age.Encrypt(f, to); err == nil {
		_, err = snap.Write(out)
		err = errors.Join(err, out.Close())
	}
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("a backup of %d MB", info.Size()/1e6)
}
