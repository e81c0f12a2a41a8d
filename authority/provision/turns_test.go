package provision

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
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
