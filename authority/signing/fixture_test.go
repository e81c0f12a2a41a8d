package signing_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// recorder is a journal in memory that can fail, and notes how often the key had
// been used when an intent was written.
type recorder struct {
	store *hsmtest.Fault

	mu        sync.Mutex
	records   []audit.Record
	usedAt    []int
	failBatch error
	failSync  error // of what Begin has written
	failAsync error
}

func (r *recorder) Begin(ctx context.Context, rs ...audit.Record) (func(context.Context) error, error) {
	_, err := r.AppendBatch(ctx, rs)
	return func(context.Context) error { return r.failSync }, err
}

func (r *recorder) AppendBatch(_ context.Context, rs []audit.Record) (uint64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failBatch != nil {
		return 0, r.failBatch
	}
	r.records, r.usedAt = append(r.records, rs...), append(r.usedAt, r.store.Calls(hsmtest.OpSign))
	return 1, nil
}

func (r *recorder) AppendAsync(rec audit.Record) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failAsync != nil {
		return r.failAsync
	}
	r.records = append(r.records, rec)
	return nil
}

func (r *recorder) count(k audit.Kind) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, rec := range r.records {
		if rec.Kind == k {
			n++
		}
	}
	return n
}

type fixture struct {
	t       testing.TB
	ledger  *ledgertest.Ledger
	store   *hsmtest.Fault
	audit   *recorder
	signer  *signing.Signer
	elapsed atomic.Int64
	usable  error
	clock   error // of dating things
	lease   lease

	seal    atomic.Pointer[lifecycle.Seal]
	entries atomic.Int64 // that strict signatures went into
	record  signing.Record
}

// lease is the ledger's, and calls hook first when there is one.
type lease struct {
	ledger.Lease
	hook func()
}

func (l *lease) Usable(v *state.View) error {
	if l.hook != nil {
		l.hook()
	}
	return l.Lease.Usable(v)
}

var errDisk = errors.New("disk full")

// build makes a signer for a node with the principals robot (signer:ci*) and boss
// (admin of all), and the key ci.
func build(t testing.TB) *fixture { return buildInFormat(t, command.MaxFormat) }

func buildInFormat(t testing.TB, format uint64) *fixture {
	t.Helper()
	f := &fixture{t: t, ledger: ledgertest.New(t), store: hsmtest.NewFault(hsmtest.Soft(t))}
	ledgertest.GenesisIn(t, f.ledger, format, "n1", "node2")
	f.audit = &recorder{store: f.store}
	f.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "robot", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "ci*"}}}})
	hash := authority.HashToken("chy_robot")
	f.ledger.Must(t, &command.AddToken{ID: "token-robot", Principal: "robot", Hash: hash[:], ExpiresAt: f.ledger.Clock().At().Add(lifecycle.Day)})
	f.lease.Lease, f.record = f.ledger, f.propose
	f.signer = signing.New(signing.Config{Ledger: f.ledger, Lease: &f.lease, Store: f.store, Audit: f.audit, Clock: f.ledger.Clock().Now,
		Elapsed: func() time.Duration { return time.Duration(f.elapsed.Load()) }, MaxAge: time.Minute, CheckClock: func() error { return f.clock },
		Record: func(ctx context.Context, groups []command.SignatureGroup) (state.Outcome, error) {
			return f.record(ctx, groups)
		},
		Sealed: func(key lifecycle.KeyID) *lifecycle.Seal {
			if s := f.seal.Load(); s != nil && s.Covers(key) {
				return s
			}
			return nil
		},
		Usable: func(lifecycle.KeyID, uint64) error { return f.usable }})
	f.create("ci", lifecycle.ForArtifact, lifecycle.ES256, nil)
	return f
}

// propose records strict signatures as the leader would.
func (f *fixture) propose(ctx context.Context, groups []command.SignatureGroup) (state.Outcome, error) {
	f.entries.Add(1)
	return f.ledger.Propose(ctx, f.ledger.Command(&command.RecordSignatures{Node: f.ledger.NodeID(), Groups: groups}))
}

// create makes a key whose version 1 signs on this node.
func (f *fixture) create(name lifecycle.KeyID, purpose lifecycle.Purpose, alg lifecycle.Algorithm, change func(*lifecycle.Policy)) *lifecycle.Instance {
	f.t.Helper()
	p := lifecycle.DefaultPolicy(purpose, alg)
	if change != nil {
		change(&p)
	}
	bits := 0
	if alg.IsRSA() {
		bits = lifecycle.MinRSABits
	}
	f.ledger.Must(f.t, &command.CreateKey{Name: name, Purpose: purpose, Alg: alg, Bits: bits, Custody: lifecycle.Distributed, Owner: "o", Reason: "r", Policy: p,
		Instances: []command.Intent{{Node: f.ledger.NodeID(), CKAID: ledgertest.CKAID(string(name) + "1")}}})
	return f.activate(name, 1)
}

// replacement is an emergency of ci.
func replacement(f *fixture) *command.Replace { return replacementOf(f, "ci") }

func replacementOf(f *fixture, key lifecycle.KeyID) *command.Replace {
	return &command.Replace{Key: key, Version: 2, Reason: lifecycle.KeyCompromise,
		Instances: []command.Intent{{Node: f.ledger.NodeID(), CKAID: ledgertest.CKAID(string(key) + "2")}}}
}

// activate generates and binds this node's instance of a version, and lets it sign.
func (f *fixture) activate(name lifecycle.KeyID, version uint64) *lifecycle.Instance {
	f.t.Helper()
	i := f.bind(name, version)
	f.ledger.Must(f.t, &command.ActivateVersion{Key: name, Version: version, Early: true, Comment: "test"})
	return f.ledger.View().Instance(name, version, i.Node)
}

// bind generates and binds this node's instance of a version.
func (f *fixture) bind(name lifecycle.KeyID, version uint64) *lifecycle.Instance {
	f.t.Helper()
	v := f.ledger.View()
	k, i := v.Key(name), v.Instance(name, version, f.ledger.NodeID())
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

var (
	ctx   = context.Background()
	robot = authority.Caller{Principal: "robot", TokenID: "token-robot", Remote: "192.0.2.1:1"}
)

func newID() string { return uuid.Must(uuid.NewV7()).String() }

// request is robot's, received now.
func (f *fixture) request(key string) signing.Request {
	return signing.Request{Caller: robot, ID: newID(), Key: key, ReceivedAt: time.Duration(f.elapsed.Load())}
}

func (f *fixture) sign(inputs ...signing.Input) ([]signing.Item, error) {
	return f.signer.Sign(ctx, f.request("ci"), inputs)
}

// code checks why something was refused.
func code(t *testing.T, err error, want string) {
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

// until waits for a condition.
func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("waited in vain until %s", what)
		}
	}
}
