package provision

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// line counts the devices that make a key pair at the same time, and so sign nothing.
type line struct {
	mu         sync.Mutex
	busy, most int
	order      []lifecycle.NodeID
}

func (l *line) enter(id lifecycle.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.busy++
	l.most, l.order = max(l.most, l.busy), append(l.order, id)
}

func (l *line) leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.busy--
}

// device of one node: it says that it is a token, and stands in the line while it makes a
// pair.
type slowDevice struct {
	hsm.KeyStore
	line *line
	node lifecycle.NodeID
}

func (d slowDevice) Generate(ctx context.Context, spec hsm.Spec) (hsm.Object, error) {
	d.line.enter(d.node)
	defer d.line.leave()
	return d.KeyStore.Generate(ctx, spec)
}

// at is the shared log as one of its nodes sees it.
type at struct {
	*ledgertest.Ledger
	node lifecycle.NodeID
}

func (a at) NodeID() lifecycle.NodeID { return a.node }

// trio is a cluster of three nodes with slow devices.
type trio struct {
	*fixture
	line   line
	stores []*hsmtest.Fault
	deaf   sync.Map // nodes that nobody hears
}

func newTrio(t *testing.T, takes time.Duration) *trio {
	l := ledgertest.New(t)
	w := &trio{fixture: &fixture{Ledger: l, t: t, nodes: ledgertest.Genesis(t, l, "node1", "node2", "node3")}}
	w.reporter = &direct{f: w.fixture}
	grants := protected
	for _, id := range w.nodes {
		s := hsmtest.NewFault(hsmtest.Soft(t))
		s.Delay(hsmtest.OpGenerate, takes)
		w.stores = append(w.stores, s)
		r, err := Open(Config{Ledger: at{l, id}, Store: slowDevice{token{s, &grants}, &w.line, id}, Reporter: w.reporter, NotesDir: t.TempDir(), Save: writeFile,
			Clock: l.Clock().Now, Log: slog.New(slog.DiscardHandler), Reachable: func(id lifecycle.NodeID) bool { _, deaf := w.deaf.Load(id); return !deaf }})
		if err != nil {
			t.Fatal(err)
		}
		r.slowPair = takes / 2
		ctx, cancel := context.WithCancel(t.Context())
		go r.Run(ctx)
		t.Cleanup(func() { cancel(); <-r.done })
	}
	return w
}

func (w *trio) ready(name lifecycle.KeyID) (n int) {
	for _, i := range w.View().Instances(name, 1) {
		if i.Condition == lifecycle.Ready {
			n++
		}
	}
	return n
}

// TestOneSlowDeviceAfterTheOther: two nodes sign while the third makes its pair, also when
// several keys are made at once and with a kind of key that turned out to be slow.
func TestOneSlowDeviceAfterTheOther(t *testing.T) { synctest.Test(t, testOneSlowDeviceAfterTheOther) }

func testOneSlowDeviceAfterTheOther(t *testing.T) {
	w := newTrio(t, 60*time.Millisecond)
	w.keyOf("a", lifecycle.RS256, 2048)
	w.keyOf("b", lifecycle.RS256, 2048)
	w.eventually("all pairs are made", func() bool { return w.ready("a") == 3 && w.ready("b") == 3 })
	if w.line.most != 1 || w.line.order[0] == w.line.order[2] || len(w.line.order) != 6 {
		t.Errorf("%d devices at once made pairs, in the order %v", w.line.most, w.line.order)
	}
}

// TestFastDevicesDoNotWait: where a pair takes no time nobody waits for anybody.
func TestFastDevicesDoNotWait(t *testing.T) { synctest.Test(t, testFastDevicesDoNotWait) }

func testFastDevicesDoNotWait(t *testing.T) {
	w := newTrio(t, 0)
	release := w.stores[0].Hang(hsmtest.OpGenerate)
	defer release()
	w.keyOf("ec", lifecycle.ES256, 0)
	w.eventually("the others make theirs", func() bool { return w.ready("ec") == 2 })
}

// TestWhoIsAwayIsNotWaitedFor: neither a node that is not heard, nor, for longer than a
// call to a device may take, one whose device hangs.
func TestWhoIsAwayIsNotWaitedFor(t *testing.T) { synctest.Test(t, testWhoIsAwayIsNotWaitedFor) }

func testWhoIsAwayIsNotWaitedFor(t *testing.T) {
	w := newTrio(t, time.Millisecond)
	release := w.stores[0].Hang(hsmtest.OpGenerate)
	defer release()
	w.keyOf("a", lifecycle.RS256, 2048)
	w.eventually("the first begins", func() bool { return w.stores[0].Calls(hsmtest.OpGenerate) == 1 })
	if n := w.stores[1].Calls(hsmtest.OpGenerate) + w.stores[2].Calls(hsmtest.OpGenerate); n != 0 {
		t.Errorf("%d others did not wait for it", n)
	}
	w.Clock().Advance(turnPatience)
	w.eventually("the second goes on", func() bool { return w.ready("a") >= 1 })
	w.deaf.Store(w.nodes[0], true)
	w.eventually("so does the third", func() bool { return w.ready("a") == 2 })
}

// TestWhoCannotIsNotWaitedFor: a node that has said why it makes no pair holds up nobody.
func TestWhoCannotIsNotWaitedFor(t *testing.T) { synctest.Test(t, testWhoCannotIsNotWaitedFor) }

func testWhoCannotIsNotWaitedFor(t *testing.T) {
	w := newTrio(t, time.Millisecond)
	w.stores[0].Fail(hsmtest.OpGenerate, hsm.ErrUnsupported, -1)
	w.keyOf("a", lifecycle.RS256, 2048)
	w.eventually("the others make theirs", func() bool { return w.ready("a") == 2 })
	w.Must(t, &command.Revoke{Key: "a", Reason: lifecycle.Superseded})
}

// slowToken is a holder's token that needs minutes for each RSA key.
type slowToken struct {
	*memoryToken
	line  *line
	node  lifecycle.NodeID
	takes time.Duration
}

func (s slowToken) generateRSA(ctx context.Context) error {
	s.line.enter(s.node)
	defer s.line.leave()
	background.Wait(ctx, s.takes)
	return ctx.Err()
}

func (s slowToken) TransportKey(ctx context.Context, id hsm.ObjectID) ([]byte, error) {
	if err := s.generateRSA(ctx); err != nil {
		return nil, err
	}
	return s.memoryToken.TransportKey(ctx, id)
}

func (s slowToken) Deal(ctx context.Context, spec hsm.Spec, recipients [][]byte) (hsm.Dealt, error) {
	if !spec.Alg.IsRSA() {
		return s.memoryToken.Deal(ctx, spec, recipients)
	}
	key := rsaKeys()[0]
	d := hsm.Dealt{SPKI: spkiOf(key)}
	for _, r := range recipients {
		d.Envelopes = append(d.Envelopes, must(envelope.Seal(r, key)))
	}
	return d, s.generateRSA(ctx)
}

// runSlowTokens runs the nodes concurrently on slow tokens for 20 minutes.
func (c *custodyCluster) runSlowTokens(takes time.Duration) *line {
	var l line
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(c.t.Context())
	for _, n := range c.nodes {
		r := must(Open(Config{Ledger: n, Store: slowToken{n.token, &l, n.id, takes}, Reporter: n.reporter, NotesDir: c.t.TempDir(), Save: writeFile,
			Clock: c.Clock().Now, Log: slog.New(slog.DiscardHandler)}))
		running.Go(func() { r.Run(ctx) })
		n.r = nil // so that tick leaves it alone
	}
	for range 600 {
		time.Sleep(2 * time.Second)
		synctest.Wait()
		c.tick()
	}
	cancel()
	running.Wait()
	return &l
}

func TestSharedRSAKeyOnSlowTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCustodyCluster(t)
		spec := keySpec(sharedKey, withEscrow())
		spec.Alg, spec.Bits = "RS256", 2048
		c.ok(c.CreateKey(t.Context(), asAdmin, spec))
		if l := c.runSlowTokens(4 * time.Minute); l.most != 2 || len(l.order) != 4 {
			t.Errorf("%d generations, up to %d at once; want three transport keys and one deal, with one node free", len(l.order), l.most)
		}
		c.wantHolders(1, c.nodes...)
	})
}

func TestOneHolderSignsWhileSeveralKeysAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCustodyCluster(t)
		for _, name := range []string{sharedKey, "another"} {
			c.ok(c.CreateKey(t.Context(), asAdmin, keySpec(name, withEscrow())))
		}
		if l := c.runSlowTokens(2 * time.Minute); l.most != 2 || len(l.order) != 6 {
			t.Errorf("%d generations, up to %d at once; want six, with one node free", len(l.order), l.most)
		}
	})
}

func TestKeyPairDoesNotWaitForReusableTransportKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newKitCluster(t)
		n := c.nodes[0]
		n.store = hsmtest.NewFault(hsmtest.Soft(t))
		release := n.store.Hang(hsmtest.OpTransportKey)
		defer release()
		c.start(n)
		ctx, cancel := context.WithCancel(t.Context())
		go n.r.Run(ctx)
		defer func() { cancel(); <-n.r.done }()
		synctest.Wait()
		if calls := n.store.Calls(hsmtest.OpTransportKey); calls != 1 {
			t.Fatalf("the node has begun %d transport keys, want one", calls)
		}

		spec := keySpec("distributed", nil)
		spec.Custody = "distributed"
		c.ok(c.CreateKey(t.Context(), asAdmin, spec))
		time.Sleep(2 * turnEvery)
		synctest.Wait()
		if i := c.View().Instance("distributed", 1, n.id); i.Condition != lifecycle.Ready {
			t.Errorf("got the instance %+v, want a ready one", i)
		}
	})
}

func TestEmergencyTransferGoesFirst(t *testing.T) {
	c := newCustodyCluster(t)
	c.create(withEscrow())
	c.settle()
	c.ok(c.CreateKey(t.Context(), asAdmin, keySpec("a-sorts-first", withEscrow())))
	c.ok(c.Replace(t.Context(), asAdmin, authority.ReplaceSpec{Key: sharedKey, Reason: "keyCompromise"}))
	for _, n := range c.nodes {
		n.store.Fail(hsmtest.OpTransportKey, hsm.ErrBusy, -1)
	}
	var log strings.Builder
	r := c.nodes[0].r
	r.Log = slog.New(slog.NewTextHandler(&log, nil))
	r.reconcileTransfers(t.Context(), c.View())
	if first, _, _ := strings.Cut(log.String(), "\n"); !strings.Contains(first, "key="+sharedKey+" version=2") {
		t.Errorf("the first step is not the replacement's:\n%s", &log)
	}
}

func TestLastHolderStopsWaitingForStuckOnes(t *testing.T) {
	c := newCustodyCluster(t)
	for _, n := range c.nodes[:2] {
		n.store.Fail(hsmtest.OpTransportKey, hsm.ErrBusy, -1)
	}
	c.create(withEscrow())
	last := c.nodes[2].store
	if c.settle(); last.Calls(hsmtest.OpTransportKey) != 0 {
		t.Error("the last holder did not wait")
	}
	if c.after(3 * lifecycle.Minute); last.Calls(hsmtest.OpTransportKey) != 1 {
		t.Error("the last holder still waits")
	}
}

func TestGenerationOfFourMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTrio(t, 4*time.Minute)
		w.keyOf("a", lifecycle.RS256, 2048)
		for range 13 * 6 {
			time.Sleep(10 * time.Second)
			synctest.Wait()
			w.Clock().Advance(10 * time.Second)
		}
		if w.ready("a") != 3 || w.line.most != 1 {
			t.Errorf("%d key pairs are ready, and %d were generated at once; want 3 and 1", w.ready("a"), w.line.most)
		}
	})
}
