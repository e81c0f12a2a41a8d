package backup

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
)

// rows is a pinned state in memory.
type rows struct {
	state.Reader
	at     state.Position
	digest [32]byte
}

func (r rows) Position() state.Position                   { return r.at }
func (r rows) Digest() [32]byte                           { return r.digest }
func (r rows) Write(w io.Writer) (snapshot.Header, error) { return snapshot.Write(w, r.Reader) }
func (rows) Release()                                     {}

// node is a node with a Service, and an identity that opens its backups.
type node struct {
	*Service
	t        *testing.T
	ledger   *ledgertest.Ledger
	key      *ecdsa.PrivateKey
	leaf     *x509.Certificate
	identity string
}

func newNode(t *testing.T) *node {
	t.Helper()
	n := &node{t: t}
	var id lifecycle.NodeID
	n.key, id = nodeKey(t)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, n.key.Public(), n.key)
	if err != nil {
		t.Fatal(err)
	}
	if n.leaf, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	n.ledger = ledgertest.New(t, ledgertest.WithNode(id))
	ledgertest.Genesis(t, n.ledger, "n1", "node2")
	var recipient string
	n.identity, recipient = newIdentity(t)
	n.settings(&lifecycle.Backup{Recipients: []string{recipient}})
	n.Service = n.start(t.TempDir())
	return n
}

func nodeKey(t *testing.T) (*ecdsa.PrivateKey, lifecycle.NodeID) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(der)
	return key, lifecycle.NodeID(hex.EncodeToString(sum[:]))
}

func (n *node) settings(b *lifecycle.Backup) {
	n.t.Helper()
	s := n.ledger.View().Cluster().Settings
	s.Backup = b
	n.ledger.Must(n.t, &command.SetSettings{Settings: s})
}

// start returns a new Service, as after a restart of the process.
func (n *node) start(dir string) *Service {
	n.t.Helper()
	data := n.t.TempDir()
	s := New(Config{Ledger: n.ledger, Key: n.key, Node: "n1", Dir: dir, HookTime: time.Minute, Journal: filepath.Join(data, "audit"), Memory: filepath.Join(data, "backups.json"),
		Pin: func() (Pinned, error) {
			r := n.ledger.Rows()
			h, err := snapshot.Write(io.Discard, r)
			return rows{r, h.Position(), h.Digest}, err
		},
		Leaf: func() *x509.Certificate { return n.leaf },
		Save: func(path string, b []byte) error { return os.WriteFile(path, b, 0o600) }, Clock: n.ledger.Clock().Now, Log: slog.New(slog.DiscardHandler)})
	if err := os.Mkdir(s.Journal, 0o700); err != nil {
		n.t.Fatal(err)
	}
	return s
}

func (n *node) now() Written {
	n.t.Helper()
	w, err := n.Now(n.t.Context())
	if err != nil {
		n.t.Fatal(err)
	}
	return w
}

func (n *node) names(prefix string) (out []string) {
	n.t.Helper()
	files, err := os.ReadDir(n.Dir)
	if err != nil {
		n.t.Fatal(err)
	}
	for _, f := range files {
		if strings.HasPrefix(f.Name(), prefix) && !strings.Contains(f.Name(), unfinished) {
			out = append(out, f.Name())
		}
	}
	return out
}

func TestBackupOpensAgain(t *testing.T) {
	n := newNode(t)
	w := n.now()
	info, err := os.Stat(w.File)
	if err != nil || info.Mode() != 0o600 || info.Size() != w.Size {
		t.Fatalf("%v, %v, size %d", info, err, w.Size)
	}
	b, err := Open(w.File, strings.NewReader(n.identity))
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close() // read only
	if at := n.ledger.View().Position(); b.Index != at.Index || b.Index != w.Index || b.Node != "n1" || !b.Encrypted {
		t.Errorf("the backup is %+v, the state at %d", b.Info, at.Index)
	}
	if b.Signer == nil || !b.Signer.Equal(n.leaf) || b.Written == 0 {
		t.Errorf("signed by %v at %s", b.Signer, b.Written)
	}
	if files := n.names(""); len(files) != 1 {
		t.Errorf("the directory has %q", files)
	}
	if why := n.Trouble(); why != "" {
		t.Errorf("there is trouble: %s", why)
	}
}

// TestStateOfSomebodyElse: who knows the recipients can encrypt a state, and not sign it.
func TestStateOfSomebodyElse(t *testing.T) {
	n := newNode(t)
	w := n.now()
	note, err := noteOf(w.File)
	if err != nil {
		t.Fatal(err)
	}
	n.revokePrincipals("carol")
	other := plain(t, n.ledger)
	recipients := n.ledger.View().Cluster().Settings.Backup.Recipients
	later := note
	later.At++
	for name, b := range map[string][]byte{"another state": encrypted(t, other, note, recipients...), "another time": encrypted(t, plain(t, n.ledger), later, recipients...)} {
		if _, err := Open(file(t, b), strings.NewReader(n.identity)); !errors.Is(err, errOrigin) {
			t.Errorf("%s with the signature of a backup: %v", name, err)
		}
	}
	note.Signer, note.Signature = nil, nil
	b, err := Open(file(t, encrypted(t, other, note, recipients...)), strings.NewReader(n.identity))
	if err != nil || b.Signer != nil {
		t.Fatalf("without a signature: %v, %v", b, err)
	}
	if err := b.Close(); err != nil {
		t.Error(err)
	}
}

func TestNothingIsWrittenInClear(t *testing.T) {
	n := newNode(t)
	n.settings(nil)
	if _, err := n.Now(t.Context()); !errors.Is(err, ErrNoRecipients) {
		t.Errorf("without recipients: %v", err)
	}
	if files := n.names(""); len(files) > 0 {
		t.Errorf("without recipients, %q was written", files)
	}
	if why := n.Trouble(); !strings.Contains(why, "chancery cluster set-kit") {
		t.Errorf("status says %q", why)
	}
}

// TestFailuresAreReported: the reason stands in the status until a backup succeeds.
func TestFailuresAreReported(t *testing.T) {
	n := newNode(t)
	dir := n.Dir
	n.Dir = filepath.Join(dir, "unmounted")
	if _, err := n.Now(t.Context()); err == nil {
		t.Fatal("a missing directory was written to")
	}
	if why := n.Trouble(); !strings.Contains(why, "unmounted") {
		t.Errorf("status says %q", why)
	}
	n.Dir = dir
	n.now()
	if why := n.Trouble(); why != "" {
		t.Errorf("after a backup, status says %q", why)
	}
	n.ledger.Clock().Advance(11 * time.Hour)
	if why := n.Trouble(); why != "" {
		t.Errorf("after one missed backup, status says %q", why)
	}
	n.ledger.Clock().Advance(2 * time.Hour)
	if why := n.Trouble(); !strings.Contains(why, "two backups were missed") {
		t.Errorf("after two missed backups, status says %q", why)
	}
}

// TestSchedule: each interval has one backup, and the leader's turn is the last.
func TestSchedule(t *testing.T) {
	n := newNode(t)
	written := 0
	clock := n.ledger.Clock()
	for range 24 * 6 {
		if n.due(clock.Now()) {
			n.now()
			written++
			if at := clock.Now(); written > 1 && (at.Hour()%6 != 0 || at.Minute() == 0) {
				t.Errorf("the leader writes at %s, before the others", at)
			}
		}
		clock.Advance(10 * time.Minute)
	}
	if written != 4 && written != 5 { // the first one at once
		t.Errorf("%d backups in a day", written)
	}
}

// TestRetention removes old backups of this cluster, and nothing else.
func TestRetention(t *testing.T) {
	n := newNode(t)
	first := filepath.Base(n.now().File)
	c := n.ledger.View().Cluster()
	old := lifecycle.Instant(n.ledger.Clock().Now().UnixMilli())
	_, recipient := newIdentity(t)
	keep := map[string][]byte{
		"state-foreign.age":  encrypted(t, nil, Note{Kind: State, Cluster: strings.Repeat("0", 32), At: old}, recipient),
		"state-newer.age":    encrypted(t, nil, Note{Kind: State, Cluster: c.ID, At: old, Epoch: 1, Index: 1 << 40}, recipient),
		"journal-1.age":      encrypted(t, nil, Note{Kind: Journal, Cluster: c.ID, At: old}, recipient),
		"state-holidays.age": []byte("not ours"),
		"notes.txt":          []byte("mine"),
	}
	for name, b := range keep {
		if err := os.WriteFile(filepath.Join(n.Dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	n.ledger.Clock().Advance(13 * 24 * time.Hour)
	second := filepath.Base(n.now().File)
	if files := n.names(""); !slices.Contains(files, first) {
		t.Errorf("%s was removed before its time", first)
	}
	n.ledger.Clock().Advance(2 * 24 * time.Hour)
	third := filepath.Base(n.now().File)
	files := n.names("")
	if len(files) != len(keep)+2 || slices.Contains(files, first) || !slices.Contains(files, second) || !slices.Contains(files, third) {
		t.Errorf("left are %q", files)
	}
	n.ledger.Clock().Advance(100 * 24 * time.Hour)
	killed := filepath.Join(n.Dir, third+unfinished+"123")
	if err := os.WriteFile(killed, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	n.now()
	if _, err := os.Stat(killed); err != nil {
		t.Errorf("a file that somebody may be writing was removed: %v", err)
	}
	before := time.Now().Add(-2 * abandoned)
	if err := os.Chtimes(killed, before, before); err != nil {
		t.Fatal(err)
	}
	third = filepath.Base(n.now().File)
	if _, err := os.Stat(killed); err == nil {
		t.Error("what a killed process was writing is still there")
	}
	n.ledger.Clock().Advance(100 * 24 * time.Hour)
	n.Dir = filepath.Join(n.Dir, "gone")
	if _, err := n.Now(t.Context()); err == nil {
		t.Fatal("a missing directory was written to")
	}
	n.Dir = filepath.Dir(n.Dir)
	if files := n.names(""); !slices.Contains(files, third) {
		t.Error("the newest good backup was removed although no newer one was written")
	}
}

// TestJournalIsCopied: closed segments once, the open one again with each backup.
func TestJournalIsCopied(t *testing.T) {
	n := newNode(t)
	j, err := audit.Open(n.Journal, audit.Options{Node: "n1", SegmentBytes: 2000, Logger: n.Log})
	if err != nil {
		t.Fatal(err)
	}
	identities, err := readIdentities(strings.NewReader(n.identity))
	if err != nil {
		t.Fatal(err)
	}
	for round := range 2 {
		for range 30 {
			if _, err := j.Append(t.Context(), audit.Record{Kind: audit.Decision, Principal: "alice", Verb: "sign", Key: "ci", Version: 1, Allowed: true}); err != nil {
				t.Fatal(err)
			}
		}
		n.now()
		head, dir := j.Head(), t.TempDir()
		for _, name := range n.names(journalPrefix) {
			f, err := os.Open(filepath.Join(n.Dir, name))
			if err != nil {
				t.Fatal(err)
			}
			note, r, err := decrypt(f, identities)
			if err != nil || note.Kind != Journal {
				t.Fatalf("%+v, %v", note, err)
			}
			b, err := io.ReadAll(r)
			if err = errors.Join(err, f.Close()); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, PlainName(name, note)), b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if r, err := audit.Verify(dir, head); err != nil || r.Segments < 3 || r.Records != uint64(30*(round+1)) {
			t.Errorf("round %d: the copies are %+v, %v", round, r, err)
		}
	}
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestStopEndsABackup(t *testing.T) {
	n := newNode(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := n.Now(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("after its context ended: %v", err)
	}
	if files := n.names(""); len(files) > 0 {
		t.Errorf("%q was left", files)
	}
	if why := n.Trouble(); why != "" {
		t.Errorf("a stop is reported as trouble: %s", why)
	}
}

// TestHungDisk: a disk that does not answer, such as a network volume, holds neither the state
// nor the node's stop, and the status says so.
func TestHungDisk(t *testing.T) {
	n := newNode(t)
	released := make(chan struct{})
	pin := n.Pin
	n.Pin = func() (Pinned, error) {
		p, err := pin()
		return onRelease{p, released}, err
	}
	hang := make(chan struct{})
	defer close(hang)
	n.stalled, n.stopWait = 20*time.Millisecond, 20*time.Millisecond
	n.write = func(context.Context, string, []age.Recipient, Note, func(io.Writer) error) (int64, error) {
		<-hang
		return 0, errors.New("it answers again")
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); n.Run(ctx) }()
	<-released
	until(t, "trouble", func() bool { return strings.Contains(n.Trouble(), errStalled.Error()) })
	n.revokePrincipals("carol")
	until(t, "trouble with withdrawals", func() bool {
		n.troubles.set(&n.troubles.state, nil)
		return strings.Contains(n.Trouble(), "has not answered since")
	})
	stop()
	<-done
}

type onRelease struct {
	Pinned
	done chan struct{}
}

func (r onRelease) Release() { r.Pinned.Release(); close(r.done) }

// TestMemoryIsNoCondition: a node with a damaged memory of its backups runs, and makes one.
func TestMemoryIsNoCondition(t *testing.T) {
	n := newNode(t)
	n.now()
	if n.due(n.ledger.Clock().Now()) {
		t.Error("a backup is due at once after one")
	}
	if err := os.WriteFile(n.Memory, []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if s := New(n.Config); !s.due(n.ledger.Clock().Now()) {
		t.Error("without a memory, no backup is due")
	}
	n.ledger.Clock().Advance(-48 * time.Hour) // it was wrong before
	if !n.due(n.ledger.Clock().Now()) {
		t.Error("a backup of the future keeps others from being written")
	}
}
