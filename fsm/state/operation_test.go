package state_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// uuid is a UUIDv7 of the instant; n tells ids of one instant apart.
func uuid(at lifecycle.Instant, n int) string {
	return fmt.Sprintf("%08x-%04x-7000-8000-%012x", int64(at)>>16, int64(at)&0xffff, n)
}

// request is a command with a request id; what is asked is the text.
func (f *fixture) request(id, what string, body command.Body) *command.Command {
	cmd := f.l.Command(body)
	digest := sha256.Sum256([]byte(what))
	cmd.Header.RequestID, cmd.Header.RequestDigest = id, digest[:]
	return cmd
}

func (f *fixture) propose(cmd *command.Command) state.Outcome {
	f.Helper()
	o, err := f.l.Propose(context.Background(), cmd)
	if err != nil {
		f.Fatal(err)
	}
	return o
}

func (f *fixture) operations() (n int) {
	f.Helper()
	if err := f.l.View().Operations("", func(*state.Operation) bool { n++; return true }); err != nil {
		f.Fatal(err)
	}
	return n
}

func TestRepeatGetsTheFirstAnswer(t *testing.T) {
	f := newFixture(t)
	id := uuid(f.l.Clock().At(), 1)
	first := f.propose(f.request(id, "create ci", newKey(ci, f.nodes...)))
	if !first.OK() || first.Replayed {
		t.Fatalf("outcome %+v", first)
	}
	size := f.l.View().Position().LogSize
	// The same request, planned anew at another time with other ids.
	again := f.propose(f.request(id, "create ci", newKey(ci, f.nodes[0])))
	if !again.OK() || !again.Replayed || again.Subject != first.Subject || again.Key != first.Key {
		t.Errorf("the repeat got %+v", again)
	}
	if f.l.View().Position().LogSize != size || len(f.l.View().Instances(ci, 1)) != 3 {
		t.Error("the repeat was carried out")
	}
	op, err := f.l.View().Operation(ledgertest.Admin, id)
	if err != nil || op == nil || op.Outcome.Index != first.Index || op.Kind != command.KindCreateKey {
		t.Errorf("operation %+v, %v", op, err)
	}
	if k := f.l.View().Key(ci); k.Created.RequestID != id {
		t.Errorf("created %+v", k.Created)
	}
	if o := op.Answer(make([]byte, 32)); o.Code != state.RequestIDReused {
		t.Errorf("answer to another body: %+v", o)
	}
}

func TestReusedRequestID(t *testing.T) {
	f := newFixture(t)
	id := uuid(f.l.Clock().At(), 1)
	f.propose(f.request(id, "create ci", newKey(ci, f.nodes...)))
	if o := f.propose(f.request(id, "create other", newKey("other", f.nodes...))); o.Code != state.RequestIDReused {
		t.Errorf("outcome %+v", o)
	}
	if f.l.View().Key("other") != nil {
		t.Error("the second request was carried out")
	}
	// Another principal's ids are its own.
	cmd := f.request(id, "create other", newKey("other", f.nodes...))
	cmd.Header.Actor = "bob"
	if o := f.propose(cmd); !o.OK() || o.Replayed {
		t.Errorf("outcome %+v", o)
	}
}

func TestRequestIDsOutOfTime(t *testing.T) {
	f := newFixture(t)
	now := f.l.Clock().At()
	for at, want := range map[lifecycle.Instant]state.Code{
		now.Add(-lifecycle.Day): state.OK, now.Add(-lifecycle.Day) - 1: state.StaleRequestID, 1: state.StaleRequestID,
		now.Add(lifecycle.Hour): state.OK, now.Add(lifecycle.Hour) + 1: state.StaleRequestID,
	} {
		if o := f.propose(f.request(uuid(at, 1), "mark", &command.MarkCheckpoint{})); o.Code != want {
			t.Errorf("an id of %s at %s: %+v, want %q", at, now, o, want)
		}
	}
	if n := f.operations(); n != 2 {
		t.Errorf("%d operations are remembered", n)
	}
}

// TestRefusalIsRememberedAndNothingElse: the operation and its wording are the only traces.
func TestRefusalIsRememberedAndNothingElse(t *testing.T) {
	f := newFixture(t)
	before, id := dump(f.l.Rows()), uuid(f.l.Clock().At(), 1)
	first := f.propose(f.request(id, "activate", activate(1)))
	if first.Code != state.KeyNotFound {
		t.Fatalf("outcome %+v", first)
	}
	added := diff(before, dump(f.l.Rows()))
	if bytes.Count([]byte(added), []byte("\n")) != 2 || added[:len("+ operations ")] != "+ operations " || !bytes.Contains([]byte(added), []byte("\n+ operationdetails ")) {
		t.Errorf("the refusal left:\n%s", added)
	}
	f.bound(1)
	again := f.propose(f.request(id, "activate", activate(1)))
	if again.Code != state.KeyNotFound || !again.Replayed || again.Detail != first.Detail {
		t.Errorf("the repeat got %+v", again)
	}
	f.state(1, lifecycle.PreActivation)
}

// TestConflictIsNotRemembered: the authority plans again under the same id.
func TestConflictIsNotRemembered(t *testing.T) {
	f := newFixture(t).active(1)
	id, v := uuid(f.l.Clock().At(), 1), f.version(1)
	cmd := f.request(id, "suspend", suspend(1))
	stale := state.RefVersion(v)
	stale.Rev--
	cmd.Header.Reads = []command.RowRef{stale}
	before := dump(f.l.Rows())
	if o := f.propose(cmd); o.Code != state.Conflict {
		t.Fatalf("outcome %+v", o)
	}
	if after := dump(f.l.Rows()); after != before {
		t.Errorf("the conflict left:\n%s", diff(before, after))
	}
	cmd = f.request(id, "suspend", suspend(1))
	cmd.Header.Reads = []command.RowRef{state.RefVersion(v), state.RefKey(f.l.View().Key(ci)), state.RefInstance(f.instance(1, 0)),
		state.RefNode(f.l.View().Node(f.nodes[0])), state.RefPrincipal(f.l.View().Principal(ledgertest.Admin)), state.RefCluster(f.l.View().Cluster()),
		{Table: "keys", Key: "absent"}}
	if o := f.propose(cmd); !o.OK() || o.Replayed {
		t.Errorf("outcome %+v", o)
	}
}

// TestARequestWithAnOlderIDIsForgottenInTime although a newer one was remembered before it.
func TestARequestWithAnOlderIDIsForgottenInTime(t *testing.T) {
	f := newFixture(t)
	ask := func(back lifecycle.Milliseconds, n int) {
		f.propose(f.request(uuid(f.l.Clock().At().Add(-back), n), "mark", &command.MarkCheckpoint{}))
	}
	ask(0, 0)
	ask(0, 1)
	ask(23*lifecycle.Hour, 2)
	ask(0, 3)
	if n := f.operations(); n != 4 {
		t.Fatalf("%d operations, want 4: nothing is a day old", n)
	}
	f.pass(2 * lifecycle.Hour)
	ask(0, 4)
	if n := f.operations(); n != 4 {
		t.Errorf("%d operations, want 4: one of five is a day old", n)
	}
}

// TestEveryWriteMovesTheRevision of exactly the rows it wrote.
func TestEveryWriteMovesTheRevision(t *testing.T) {
	f := newFixture(t).active(1)
	for _, b := range []command.Body{suspend(1), resume(1), report(f.nodes[0], 1, lifecycle.Lost), report(f.nodes[0], 1, lifecycle.Ready), deactivate(1)} {
		read := state.RefVersion(f.version(1))
		inst := state.RefInstance(f.instance(1, 0))
		o := f.ok(b)
		_, ofInstance := b.(*command.ReportCondition)
		if moved := f.version(1).Rev == o.Index; moved == ofInstance {
			t.Errorf("%s: the version's revision is %d, the entry %d", b.Kind(), f.version(1).Rev, o.Index)
		}
		if moved := f.instance(1, 0).Rev == o.Index; moved != ofInstance {
			t.Errorf("%s: the instance's revision is %d, the entry %d", b.Kind(), f.instance(1, 0).Rev, o.Index)
		}
		if ofInstance {
			f.no(state.Conflict, b, inst)
		} else {
			f.no(state.Conflict, b, read)
		}
	}
	f.no(state.Conflict, suspend(1), command.RowRef{Table: "keys", Key: "absent", Rev: 1})
	f.no(state.Conflict, suspend(1), command.RowRef{Table: "keys", Key: string(ci)})
}

// TestNewRowsHaveTheRevisionOfTheirEntry, every one of them.
func TestNewRowsHaveTheRevisionOfTheirEntry(t *testing.T) {
	f := newFixture(t)
	o := f.ok(newKey(ci, f.nodes...))
	revs := []uint64{f.l.View().Key(ci).Rev, f.version(1).Rev, f.instance(1, 0).Rev, f.instance(1, 1).Rev, f.instance(1, 2).Rev}
	f.ok(bind(ci, 1, f.nodes[0]))
	o2 := f.ok(activate(1))
	revs2 := []uint64{f.l.View().Key(ci).Rev, f.version(1).Rev, f.instance(1, 0).Rev}
	for _, r := range revs {
		if r != o.Index {
			t.Errorf("revisions %v of rows that entry %d made", revs, o.Index)
		}
	}
	for _, r := range revs2 {
		if r != o2.Index {
			t.Errorf("revisions %v of rows that entry %d changed", revs2, o2.Index)
		}
	}
}

// TestOldRequestsAreForgottenInSmallSteps: two for each new one, oldest first, none
// that could still be repeated.
func TestOldRequestsAreForgottenInSmallSteps(t *testing.T) {
	f := newFixture(t)
	const old = 9
	for n := range old {
		f.propose(f.request(uuid(f.l.Clock().At(), n), "mark", &command.MarkCheckpoint{}))
	}
	f.pass(12 * lifecycle.Hour)
	f.propose(f.request(uuid(f.l.Clock().At(), 0), "mark", &command.MarkCheckpoint{}))
	if n := f.operations(); n != old+1 {
		t.Fatalf("%d operations, want %d: nothing is a day old", n, old+1)
	}
	f.pass(12*lifecycle.Hour + 1)
	f.ok(&command.MarkCheckpoint{}) // moves the clock, and forgets nothing without a request of its own
	for n, want := range []int{9, 8, 7, 6, 6, 7} {
		f.propose(f.request(uuid(f.l.Clock().At(), n), "mark", &command.MarkCheckpoint{}))
		if got := f.operations(); got != want {
			t.Fatalf("after %d new requests %d are remembered, want %d", n+1, got, want)
		}
	}
}
