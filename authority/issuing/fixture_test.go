package issuing

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// fixture is one node with a root (on it), an issuing issuer below it, a soft key store
// and the log in memory.
type fixture struct {
	t       testing.TB
	ledger  *ledgertest.Ledger
	store   *hsmtest.Fault
	journal *audit.Journal
	service *Service
	log     *node
	gone    time.Duration // reading of the clock of request ages
	dir     string        // of the journal
}

// node is the node's way into the log: what the leader would do, with faults by hand.
type node struct {
	w           *fixture
	mu          sync.Mutex
	failRecord  error // the record is lost; other goroutines set it with fail
	beforeEntry func()
	entries     atomic.Int64
}

func (n *node) propose(ctx context.Context, body command.Body) (state.Outcome, error) {
	switch body.(type) {
	case *command.RecordIssued, *command.IssueCertificates:
		if n.beforeEntry != nil {
			n.beforeEntry()
		}
		if err := n.lost(); err != nil {
			return state.Outcome{}, err
		}
	case *command.RevokeUnrecorded:
		if err := n.lost(); err != nil {
			return state.Outcome{}, err
		}
	}
	n.entries.Add(1)
	return n.w.ledger.Propose(ctx, n.w.ledger.Command(pkitest.WithoutSalts(n.w.ledger.View(), body)))
}

// fail loses the records from now on, or no longer.
func (n *node) fail(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.failRecord = err
}

func (n *node) lost() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.failRecord
}

var (
	ctx    = context.Background()
	web    = authority.Caller{Principal: "web-01"}
	errCut = errors.New("cut off")
)

// build makes the fixture; its issuers have no CA certificates yet.
func build(t testing.TB) *fixture {
	t.Helper()
	return buildWithFormat(t, command.MaxFormat)
}

// buildWithFormat makes it in a cluster of another format.
func buildWithFormat(t testing.TB, format uint64) *fixture {
	t.Helper()
	l := ledgertest.New(t)
	ledgertest.GenesisIn(t, l, format, "n1", "node2")
	return buildOn(t, l)
}

// buildOn creates the fixture in an existing cluster.
func buildOn(t testing.TB, l *ledgertest.Ledger) *fixture {
	t.Helper()
	f := &fixture{t: t, ledger: l, store: hsmtest.NewFault(hsmtest.Soft(t))}
	f.log = &node{w: f}
	f.restart()
	f.recover()
	f.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "web-01", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "corp*"}, {Role: lifecycle.Operator, Keys: "corp"}}}})
	f.issuer("root", lifecycle.RootIssuer, "")
	f.issuer("corp", lifecycle.IssuingIssuer, "root")
	return f
}

// restart starts the node again, with its journal. It issues nothing yet.
func (f *fixture) restart() {
	f.t.Helper()
	if f.journal != nil {
		if err := f.journal.Close(); err != nil {
			f.t.Fatal(err)
		}
	} else {
		f.dir = f.t.TempDir()
	}
	var err error
	if f.journal, err = audit.Open(f.dir, audit.Options{Node: "n1", Clock: f.ledger.Clock().Now, FlushDelay: time.Millisecond, QueryWait: time.Minute}); err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = f.journal.Close() }) // closing it again does nothing
	elapsed := func() time.Duration { return f.gone }
	signer := signing.New(signing.Config{Ledger: f.ledger, Lease: f.ledger, Store: f.store, Audit: f.journal, Clock: f.ledger.Clock().Now,
		Elapsed: elapsed, MaxAge: time.Minute,
		Record: func(context.Context, []command.SignatureGroup) (state.Outcome, error) {
			f.t.Error("a certificate was recorded as a signature")
			return state.Outcome{}, errCut
		}})
	f.service = New(Config{Ledger: f.ledger, Signer: signer, Propose: f.log.propose, Journal: f.journal, Logger: slog.New(slog.DiscardHandler), Clock: f.ledger.Clock().Now, Elapsed: elapsed,
		Bases: func() []string { return []string{"http://pki.test", "http://n2.test"} }})
}

// recover settles what was left before the start.
func (f *fixture) recover() {
	f.t.Helper()
	if err := f.service.Recover(ctx); err != nil {
		f.t.Fatal(err)
	}
}

// issuer makes one whose instance on this node signs.
func (f *fixture) issuer(name lifecycle.KeyID, kind lifecycle.IssuerKind, parent lifecycle.KeyID) *lifecycle.Instance {
	f.t.Helper()
	self := f.ledger.NodeID()
	key := command.CreateKey{Name: name, Purpose: lifecycle.ForCertificate, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r",
		Policy:    lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256),
		Instances: []command.Intent{{Node: self, CKAID: ledgertest.CKAID(string(name) + "1")}}}
	if kind == lifecycle.RootIssuer {
		key.Custody, key.Node = lifecycle.Singleton, self
	}
	f.ledger.Must(f.t, &command.CreateIssuer{Key: key, Of: kind, Parent: parent, Terms: lifecycle.DefaultIssuerTerms(kind, "test "+string(name))})
	return f.activate(name, 1)
}

// activate generates and binds this node's instance of a version, and lets it sign.
func (f *fixture) activate(name lifecycle.KeyID, version uint64) *lifecycle.Instance {
	f.t.Helper()
	i := f.bind(name, version)
	f.ledger.Must(f.t, &command.ActivateVersion{Key: name, Version: version, Early: true, Comment: "test"})
	return f.ledger.View().Instance(name, version, i.Node)
}

// prepare makes the next version with an instance on this node.
func (f *fixture) prepare(name lifecycle.KeyID, version uint64) *lifecycle.Instance {
	f.t.Helper()
	f.ledger.Must(f.t, &command.PrepareVersion{Key: name, Version: version,
		Instances: []command.Intent{{Node: f.ledger.NodeID(), CKAID: ledgertest.CKAID(fmt.Sprint(name, version))}}})
	return f.bind(name, version)
}

// bind generates and binds this node's instance of a version.
func (f *fixture) bind(name lifecycle.KeyID, version uint64) *lifecycle.Instance {
	f.t.Helper()
	k, i := f.ledger.View().Key(name), f.ledger.View().Instance(name, version, f.ledger.NodeID())
	o, err := f.store.Generate(hsmtest.Context(f.t), hsm.Spec{ID: hsm.ObjectID(i.CKAID), Alg: k.Alg, Bits: k.Bits})
	if err != nil {
		f.t.Fatal(err)
	}
	kid, err := publish.Thumbprint(o.SPKI)
	if err != nil {
		f.t.Fatal(err)
	}
	f.ledger.Must(f.t, &command.BindInstance{Key: name, Version: version, Node: i.Node, CKAID: i.CKAID, SPKI: o.SPKI, KID: kid, Driver: "soft"})
	return f.ledger.View().Instance(name, version, i.Node)
}

// keep makes everything that lacks.
func (f *fixture) keep() {
	f.t.Helper()
	for range 3 { // a root, what it signs, and what that signs
		v := f.ledger.View()
		for _, task := range Plan(v, f.ledger.NodeID(), f.service.now()) {
			if err := f.service.Do(ctx, v, task); err != nil {
				f.t.Fatalf("%s of %s: %v", task.Kind, task.Issuer.Name, err)
			}
			v = f.ledger.View()
		}
	}
	if left := Plan(f.ledger.View(), f.ledger.NodeID(), f.service.now()); len(left) > 0 {
		f.t.Fatalf("left to make: %+v", left)
	}
}

func newID(f *fixture) string {
	id := uuid.Must(uuid.NewV7())
	ms := uint64(f.ledger.Clock().At())
	for i := range 6 {
		id[i] = byte(ms >> (40 - 8*i))
	}
	return id.String()
}

func newKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func csr(t testing.TB, key crypto.Signer, names ...string) []byte {
	t.Helper()
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "ignored"}, DNSNames: names}, key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

// order is web-01's, received now.
func (f *fixture) order(key crypto.Signer, names ...string) Order {
	return Order{Caller: web, RequestID: newID(f), ReceivedAt: f.gone, Issuer: "corp", Profile: "server", CSR: csr(f.t, key, names...)}
}

// verify checks a chain with crypto/x509, up to the root.
func verify(t testing.TB, f *fixture, is *Issued, name string) *x509.Certificate {
	t.Helper()
	leaf, err := x509.ParseCertificate(is.DER)
	if err != nil {
		t.Fatal(err)
	}
	roots, inter := x509.NewCertPool(), x509.NewCertPool()
	for i, row := range is.Chain {
		c, err := x509.ParseCertificate(row.DER)
		if err != nil {
			t.Fatal(err)
		}
		if i == len(is.Chain)-1 {
			roots.AddCert(c)
		} else {
			inter.AddCert(c)
		}
	}
	if _, err := leaf.Verify(x509.VerifyOptions{DNSName: name, Roots: roots, Intermediates: inter, CurrentTime: f.ledger.Clock().Now()}); err != nil {
		t.Errorf("verify: %v", err)
	}
	return leaf
}

func code(t testing.TB, err error, want string) {
	t.Helper()
	var refusal *authority.Refusal
	var denied *authority.Denied
	got := ""
	switch {
	case errors.As(err, &refusal):
		got = string(refusal.Code)
	case errors.As(err, &denied):
		got = "denied"
	}
	if got != want {
		t.Errorf("refused with %q (%v), want %q", got, err, want)
	}
}

// system proposes what the cluster itself does.
func (f *fixture) system(body command.Body) {
	f.t.Helper()
	cmd := f.ledger.Command(body)
	cmd.Header.Actor = "system"
	if o, err := f.ledger.Propose(ctx, cmd); err != nil || !o.OK() {
		f.t.Fatalf("%s: %v, %v", body.Kind(), o.Err(), err)
	}
}
