package consumer_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/consumer"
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

var ctx = context.Background()

const (
	ci lifecycle.KeyID = "ci"
	eu string          = "deploy-eu"
)

// seat is the ledger as one of several nodes has it.
type seat struct {
	*ledgertest.Ledger
	id      lifecycle.NodeID
	leads   bool
	mu      *sync.Mutex // owns entries
	entries *[]command.Body
	fail    func(command.Body) error // nil = nothing fails
}

func (s *seat) NodeID() lifecycle.NodeID { return s.id }

func (s *seat) Leadership() ledger.Leadership {
	l := s.Ledger.Leadership()
	if l.Leader = s.Ledger.NodeID(); !s.leads {
		l.Self = false
	}
	return l
}

func (s *seat) Propose(ctx context.Context, cmd *command.Command) (state.Outcome, error) {
	s.mu.Lock()
	*s.entries = append(*s.entries, cmd.Body)
	s.mu.Unlock()
	if s.fail != nil {
		if err := s.fail(cmd.Body); err != nil {
			return state.Outcome{}, err
		}
	}
	return s.Ledger.Propose(ctx, cmd)
}

// journal takes audit records and keeps them.
type journal struct {
	mu      sync.Mutex
	records []audit.Record
}

func (j *journal) Begin(ctx context.Context, rs ...audit.Record) (func(context.Context) error, error) {
	_, err := j.AppendBatch(ctx, rs)
	return func(context.Context) error { return nil }, err
}

func (j *journal) AppendBatch(_ context.Context, rs []audit.Record) (uint64, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.records = append(j.records, rs...)
	return uint64(len(j.records)), nil
}

func (j *journal) AppendAsync(r audit.Record) error {
	_, err := j.AppendBatch(ctx, []audit.Record{r})
	return err
}

// fixture is two nodes over one ledger, the first of which leads. Each has its own key
// store, signer and service; they reach each other over peers.
type fixture struct {
	testing.TB
	l        *ledgertest.Ledger
	seats    []*seat
	services []*consumer.Service
	audit    *journal
	peers    *peers
	store    []*hsmtest.Fault

	mu      sync.Mutex
	entries []command.Body
}

// peers are the nodes among each other.
type peers struct {
	w    *fixture
	down map[lifecycle.NodeID]bool
}

var errDown = errors.New("connection refused")

func (p *peers) at(node lifecycle.NodeID) (int, error) {
	n := slices.IndexFunc(p.w.seats, func(s *seat) bool { return s.id == node })
	if n < 0 || p.down[node] {
		return 0, errDown
	}
	return n, nil
}

func (p *peers) SignCanaries(ctx context.Context, node lifecycle.NodeID, c signing.Canary, items []int) ([][]byte, error) {
	n, err := p.at(node)
	if err != nil {
		return nil, err
	}
	return p.w.services[n].Signer.SignCanaries(ctx, c, items)
}

func (p *peers) AnswerChallenge(_ context.Context, node lifecycle.NodeID, a consumer.Answer) (consumer.Verdict, error) {
	n, err := p.at(node)
	if err != nil {
		return consumer.Verdict{}, err
	}
	return p.w.services[n].Judge(a), nil
}

func (p *peers) ReportFetches(_ context.Context, node lifecycle.NodeID, list []consumer.Fetch) error {
	n, err := p.at(node)
	if err != nil {
		return err
	}
	return p.w.services[n].RecordFetches(list)
}

// build makes the fixture with key ci of an algorithm, version 1 active on both nodes,
// and the required consumer deploy-eu of two instances.
func build(t testing.TB, alg lifecycle.Algorithm) *fixture {
	t.Helper()
	f := &fixture{TB: t, l: ledgertest.New(t), audit: &journal{}}
	ids := ledgertest.Genesis(t, f.l, "n1", "node2")
	f.peers = &peers{w: f, down: map[lifecycle.NodeID]bool{}}
	began := time.Now()
	for i, id := range ids {
		s := &seat{Ledger: f.l, id: id, leads: i == 0, mu: &f.mu, entries: &f.entries}
		store := hsmtest.NewFault(hsmtest.Soft(t))
		signer := signing.New(signing.Config{Ledger: s, Lease: f.l, Store: store, Audit: f.audit, Clock: f.l.Clock().Now,
			Elapsed: func() time.Duration { return time.Since(began) }, MaxAge: time.Minute})
		f.seats, f.store = append(f.seats, s), append(f.store, store)
		f.services = append(f.services, consumer.New(consumer.Config{Ledger: s, Signer: signer, Peers: f.peers, Audit: f.audit, Clock: f.l.Clock().Now,
			BatchInterval: 10 * time.Millisecond, Log: slog.New(slog.DiscardHandler)}))
	}
	p := lifecycle.DefaultPolicy(lifecycle.ForToken, alg)
	bits := 0
	if alg.IsRSA() {
		bits = 2048
	}
	f.l.Must(t, &command.CreateKey{Name: ci, Purpose: lifecycle.ForToken, Alg: alg, Bits: bits, Custody: lifecycle.Distributed, Owner: "o", Reason: "r", Policy: p, Instances: f.intents(1)})
	f.bind(1)
	f.l.Must(t, &command.ActivateVersion{Key: ci, Version: 1, Early: true, Comment: "test"})
	f.register(eu, lifecycle.Required, 2)
	return f
}

func (f *fixture) register(name string, class lifecycle.ConsumerClass, expect int) {
	f.Helper()
	f.l.Must(f, &command.RegisterConsumer{Consumer: command.ConsumerRecord{Name: name, Owner: "deploy", Class: class, Expect: expect, Keys: []lifecycle.KeyID{ci}, Lifetime: lifecycle.Day},
		Enrolment: command.Enrolment{Hash: make([]byte, 32), ExpiresAt: f.now().Add(lifecycle.Day)}})
}

func (f *fixture) now() lifecycle.Instant { return f.l.Clock().At() }

func (f *fixture) intents(version uint64) (out []command.Intent) {
	for _, s := range f.seats {
		out = append(out, command.Intent{Node: s.id, CKAID: ledgertest.CKAID(string(s.id) + string(rune('0'+version)))})
	}
	return out
}

// bind generates and binds every node's instance of a version.
func (f *fixture) bind(version uint64) {
	f.Helper()
	k := f.l.View().Key(ci)
	for n, s := range f.seats {
		i := f.l.View().Instance(ci, version, s.id)
		o, err := f.store[n].Generate(hsmtest.Context(f), hsm.Spec{ID: hsm.ObjectID(i.CKAID), Alg: k.Alg, Bits: k.Bits})
		if err != nil {
			f.Fatal(err)
		}
		kid, err := publish.Thumbprint(o.SPKI)
		if err != nil {
			f.Fatal(err)
		}
		f.l.Must(f, &command.BindInstance{Key: ci, Version: version, Node: s.id, CKAID: i.CKAID, SPKI: o.SPKI, KID: kid, Driver: "soft"})
	}
}

// published makes version 2 known to verifiers.
func (f *fixture) published() *fixture {
	f.Helper()
	f.l.Must(f, &command.PrepareVersion{Key: ci, Version: 2, Instances: f.intents(2)})
	f.bind(2)
	f.l.Must(f, &command.PublishVersion{Key: ci, Version: 2})
	return f
}

func (f *fixture) set() *publish.TrustSet {
	f.Helper()
	set, err := publish.Set(f.l.View(), ci)
	if err != nil {
		f.Fatal(err)
	}
	return set
}

// challenge asks a node for canaries, again when a busy machine did not sign them in time.
func (f *fixture) challenge(node int, con, instance string) *consumer.Challenge {
	f.Helper()
	for {
		v := f.l.View()
		c, err := f.services[node].Challenge(ctx, v, v.Consumer(con), ci, instance)
		if err != nil {
			f.Fatalf("challenge: %v", err)
		}
		late := func(m consumer.Missing) bool { return strings.Contains(m.Why, context.DeadlineExceeded.Error()) }
		if !slices.ContainsFunc(c.Missing, late) {
			return c
		}
	}
}

// verified is what an honest instance makes of a challenge, with the public keys of the
// trust set and nothing else.
func (f *fixture) verified(c *consumer.Challenge) map[string][]int {
	f.Helper()
	keys := map[string][]byte{}
	for _, i := range f.set().Instances {
		keys[i.KID] = i.SPKI
	}
	out := map[string][]int{}
	for _, k := range c.KIDs {
		out[k.KID] = []int{}
		for n, m := range k.Messages {
			if hsm.VerifySignature(k.Alg, keys[k.KID], hsm.Digest(k.Alg, m), k.Sigs[n]) == nil {
				out[k.KID] = append(out[k.KID], n)
			}
		}
	}
	return out
}

func (f *fixture) statement(con, instance string, c *consumer.Challenge) consumer.Statement {
	f.Helper()
	st := consumer.Statement{Caller: authority.Caller{Principal: con}, Consumer: con, Instance: instance, Key: ci, Digest: f.set().Digest}
	if c != nil {
		st.Challenge, st.Verified = c.ID, f.verified(c)
	}
	return st
}

func (f *fixture) confirm(st consumer.Statement) *consumer.Receipt {
	f.Helper()
	r, err := f.services[0].Confirm(ctx, st)
	if err != nil {
		f.Fatalf("confirm: %v", err)
	}
	return r
}

// no is a statement that must be refused with the code, and of which nothing comes.
func (f *fixture) no(code string, st consumer.Statement) {
	f.Helper()
	before := f.l.View().Position().Index
	_, err := f.services[0].Confirm(ctx, st)
	var r *authority.Refusal
	if !errors.As(err, &r) || string(r.Code) != code || r.Message == "" {
		f.Errorf("refused with %v, want %s", err, code)
	}
	if now := f.l.View().Position().Index; now != before {
		f.Errorf("%s: the log grew from %d to %d", code, before, now)
	}
}

func (f *fixture) holdouts(gate lifecycle.Gate, version uint64) int {
	return len(f.l.View().MissingConsumers(ci, gate, version, f.now()))
}

// setBatchInterval makes the leader's service again with another interval.
func (f *fixture) setBatchInterval(d time.Duration) {
	c := f.services[0].Config
	c.BatchInterval = d
	f.services[0] = consumer.New(c)
}

// simulate runs a test on a fake clock, so that the service's timeouts do not expire on a
// slow machine.
func simulate(t *testing.T, test func(*testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Second) // lets the batcher's goroutine exit
		test(t)
	})
}
