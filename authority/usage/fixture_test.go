package usage_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/usage"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const ci lifecycle.KeyID = "ci"

// fixture is a cluster of two nodes with one key; the first node has a journal.
type fixture struct {
	testing.TB
	l     *ledgertest.Ledger
	nodes []lifecycle.NodeID
	dir   string
	j     *audit.Journal
	t     *usage.Reporter
	fail  error // of the next report
	asked int
}

func newFixture(t testing.TB) *fixture {
	t.Helper()
	f := &fixture{TB: t, l: ledgertest.New(t), dir: t.TempDir()}
	f.nodes = ledgertest.Genesis(t, f.l, "alpha", "beta")
	c := &command.CreateKey{Name: ci, Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "platform", Reason: "tests",
		Policy: lifecycle.DefaultPolicy(lifecycle.ForArtifact, lifecycle.ES256)}
	for _, n := range f.nodes {
		c.Instances = append(c.Instances, command.Intent{Node: n, CKAID: ledgertest.CKAID("ci" + string(n))})
	}
	f.l.Must(t, c)
	for i, n := range f.nodes {
		f.l.Must(t, &command.BindInstance{Key: ci, Version: 1, Node: n, CKAID: ledgertest.CKAID("ci" + string(n)), SPKI: []byte{0x30, byte(i)}, KID: kid(i), Driver: "soft"})
	}
	f.start()
	return f
}

func kid(node int) string { return fmt.Sprintf("%042d", node) + "A" }

// start opens the journal as a process does.
func (f *fixture) start() {
	f.Helper()
	quiet := slog.New(slog.NewTextHandler(io.Discard, nil))
	j, err := audit.Open(f.dir, audit.Options{Node: "alpha", Logger: quiet, Clock: f.l.Clock().Now, FlushDelay: time.Millisecond, QueryWait: time.Minute})
	if err != nil {
		f.Fatal(err)
	}
	f.j = j
	f.Cleanup(func() { j.Close() }) // closed twice is closed
	if _, err := j.Append(f.Context(), audit.Record{Kind: audit.Start}); err != nil {
		f.Fatal(err)
	}
	f.t = usage.New(usage.Config{Ledger: f.l, Journal: j, Log: quiet, Clock: f.l.Clock().Now, Propose: func(ctx context.Context, c command.Body) (state.Outcome, error) {
		f.asked++
		if err := f.fail; err != nil {
			f.fail = nil
			return state.Outcome{}, err
		}
		o, err := f.l.Propose(ctx, f.l.Command(c))
		if err == nil {
			err = o.Err()
		}
		return o, err
	}})
}

func (f *fixture) restart() {
	f.Helper()
	f.stop()
	f.start()
}

func (f *fixture) stop() {
	f.Helper()
	if err := f.j.Close(); err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) step() {
	f.Helper()
	if err := f.t.Step(f.Context()); err != nil {
		f.Fatal(err)
	}
}

// intent puts the use of a key on record, as signing does before.
func (f *fixture) intent(request, caller string) audit.Record {
	f.Helper()
	r := audit.Record{At: f.l.Clock().Now(), Kind: audit.SignIntent, Principal: caller, Verb: "key.sign", Key: string(ci), Version: 1, KID: kid(0),
		RequestID: request, Allowed: true, Digest: "abcd"}
	if _, err := f.j.Append(f.Context(), r); err != nil {
		f.Fatal(err)
	}
	return r
}

// sign records a use and how it ended, and waits until that is on the disk.
func (f *fixture) sign(request, caller string, released bool) {
	f.Helper()
	r := f.intent(request, caller)
	if r.Kind = audit.SignReleased; !released {
		r.Kind, r.Allowed = audit.SignRefused, false
	}
	if _, err := f.j.Append(f.Context(), r); err != nil {
		f.Fatal(err)
	}
	f.l.Clock().Advance(time.Second)
}

func (f *fixture) tally() *lifecycle.Tally { return f.l.View().Tally(ci, 1, f.nodes[0]) }

// wantCount compares what the node says and what the log says of its instance.
func (f *fixture) wantCount(released, open uint64) {
	f.Helper()
	f.step()
	c, ok := f.t.Count(kid(0))
	if !ok || c.Released != released || c.Open != open {
		f.Errorf("the node counts %+v (%v), want %d released, %d open", c, ok, released, open)
	}
	if t := f.tally(); t == nil && released+open > 0 || t != nil && (t.Released != released || t.Open != open) {
		f.Errorf("the log counts %+v, want %d released, %d open", t, released, open)
	}
}

func (f *fixture) search(ask usage.Query) usage.Answer {
	f.Helper()
	ask.Key = string(ci)
	a, err := usage.Search(f.Context(), f.j, f.nodes[0], ask, f.l.Clock().Now())
	if err != nil {
		f.Fatal(err)
	}
	return a
}

// collect asks both nodes; the second has no journal and is what other says.
func (f *fixture) collect(ask usage.Query, cursor string, other func(usage.Query) (usage.Answer, error)) usage.Report {
	f.Helper()
	ask.Key = string(ci)
	r, err := usage.Collect(f.Context(), f.l.View(), func(ctx context.Context, id lifecycle.NodeID, ask usage.Query) (usage.Answer, error) {
		if id == f.nodes[1] {
			return other(ask)
		}
		return usage.Search(ctx, f.j, id, ask, f.l.Clock().Now())
	}, ask, cursor)
	if err != nil {
		f.Fatal(err)
	}
	return r
}

func down(usage.Query) (usage.Answer, error) {
	return usage.Answer{}, errors.New("connection refused")
}

func silent(usage.Query) (usage.Answer, error) {
	return usage.Answer{FirstSeq: 1, Through: time.Unix(1<<40, 0)}, nil
}

func rewrite(t testing.TB, file string, change func([]byte) []byte) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, change(b), 0o600); err != nil {
		t.Fatal(err)
	}
}
