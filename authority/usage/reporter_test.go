package usage_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/usage"
)

func TestTalliesGoIntoTheLog(t *testing.T) {
	f := newFixture(t)
	f.wantCount(0, 0)
	if f.asked != 0 {
		t.Fatal("an idle node reported at once")
	}
	f.sign("r1", "bob", true)
	f.sign("r2", "bob", false)
	f.intent("r3", "carol")
	f.wantCount(1, 1)
	head := f.l.View().LedgerHead(f.nodes[0])
	if head.Seq != f.j.Head().Seq || fmt.Sprintf("%x", head.Hash) != f.j.Head().Hash || head.Released != 1 {
		t.Errorf("head %+v, journal %+v", head, f.j.Head())
	}
	f.wantCount(1, 1)
	if f.asked != 1 {
		t.Errorf("%d reports where nothing changed", f.asked)
	}
	f.l.Clock().Advance(usage.DefaultIdle)
	f.step()
	if again := f.l.View().LedgerHead(f.nodes[0]); f.asked != 2 || again.At <= head.At {
		t.Errorf("an idle node said nothing for %s: %d reports", usage.DefaultIdle, f.asked)
	}
}

// TestCountsSurviveARestart: what was recorded and not reported is counted again from
// the last tally on, and nothing twice.
func TestCountsSurviveARestart(t *testing.T) {
	f := newFixture(t)
	f.sign("r1", "bob", true)
	f.wantCount(1, 0)
	f.sign("r2", "bob", true)
	f.intent("r3", "bob") // the process dies before the outcome is on the disk
	f.restart()
	f.sign("r4", "bob", true)
	f.wantCount(3, 1)
	f.restart()
	f.wantCount(3, 1)
	f.sign("r5", "bob", true)
	f.fail = errors.New("no leader")
	if err := f.t.Step(t.Context()); err == nil {
		t.Fatal("a report that failed passed for one")
	}
	f.wantCount(4, 1)
}

func TestLostJournalIsABreak(t *testing.T) {
	f := newFixture(t)
	f.sign("r1", "bob", true)
	f.sign("r2", "bob", true)
	f.wantCount(2, 0)
	known := f.l.View().LedgerHead(f.nodes[0])
	f.sign("r3", "bob", true) // released, and gone with the disk
	f.stop()
	f.dir = t.TempDir()
	f.start()
	f.sign("r4", "bob", true)
	f.wantCount(3, 0)
	head := f.l.View().LedgerHead(f.nodes[0])
	if len(head.Breaks) != 1 || head.Breaks[0].KnownAt != known.At || head.Breaks[0].Seq != known.Seq {
		t.Fatalf("head %+v", head)
	}
	f.sign("r5", "bob", true)
	f.restart() // the tally's line is of the old journal no more
	f.wantCount(4, 0)
	if again := f.l.View().LedgerHead(f.nodes[0]); len(again.Breaks) != 1 {
		t.Errorf("breaks %+v", again.Breaks)
	}

	r := f.collect(usage.Query{Limit: 10}, "", silent)
	if r.Complete || r.Nodes[indexOf(f, r)].State != usage.Partial || r.Released != 2 || r.Nodes[indexOf(f, r)].Missing != 2 {
		t.Errorf("%+v", r.Nodes)
	}
	// After the break everything is known.
	if r = f.collect(usage.Query{Limit: 10, Since: f.l.Clock().Now().Add(-time.Millisecond)}, "", silent); !r.Complete {
		t.Errorf("%+v", r.Nodes)
	}
}

// indexOf is where the node with the journal stands: nodes are in id order.
func indexOf(f *fixture, r usage.Report) int {
	for i := range r.Nodes {
		if r.Nodes[i].ID == f.nodes[0] {
			return i
		}
	}
	f.Fatal("the node is not in the report")
	return 0
}

// TestRewrittenJournalIsABreak: lines cut off the end leave a chain that holds, and is
// another than the one that was reported.
func TestRewrittenJournalIsABreak(t *testing.T) {
	f := newFixture(t)
	f.sign("r1", "bob", true)
	f.sign("r2", "bob", true)
	f.wantCount(2, 0)
	f.stop()
	files, err := filepath.Glob(filepath.Join(f.dir, "audit-*.jsonl"))
	if err != nil || len(files) != 1 {
		t.Fatal(files, err)
	}
	rewrite(t, files[0], func(b []byte) []byte {
		lines := bytes.SplitAfter(bytes.TrimRight(b, "\x00"), []byte("\n"))
		return bytes.Join(lines[:len(lines)-3], nil)
	})
	f.start()
	for i := range 8 { // longer than before
		f.sign(fmt.Sprint("s", i), "bob", true)
	}
	f.wantCount(10, 0)
	if head := f.l.View().LedgerHead(f.nodes[0]); len(head.Breaks) != 1 {
		t.Errorf("head %+v", head)
	}
	if err := os.Remove(files[0]); err != nil {
		t.Fatal(err)
	}
	if _, err := usage.Search(t.Context(), f.j, f.nodes[0], usage.Query{Key: "ci"}, time.Now()); err != nil {
		t.Error(err)
	}
}

func TestReportAfterJournalLossKeepsEarlierDate(t *testing.T) {
	f := newFixture(t)
	f.sign("r1", "bob", true)
	f.wantCount(1, 0)
	before := f.l.View().LedgerHead(f.nodes[0]).At
	f.sign("r2", "bob", true)
	if err := os.RemoveAll(f.dir); err != nil {
		t.Fatal(err)
	}
	f.l.Clock().Advance(time.Minute)
	if err := f.t.Step(t.Context()); err != nil {
		t.Fatal(err)
	}
	if head := f.l.View().LedgerHead(f.nodes[0]); head.At != before || head.Released != 2 {
		t.Errorf("got %d signatures at %s, want 2 at %s", head.Released, head.At, before)
	}
}

// Otherwise, a verifier would keep the reports from finding that a key is unused.
func TestCanaryIsNotLastUse(t *testing.T) {
	for _, restart := range []bool{false, true} {
		f := newFixture(t)
		used := f.l.Clock().At()
		f.sign("r1", "bob", true)
		for _, kind := range []audit.Kind{audit.SignIntent, audit.SignReleased} {
			canary := audit.Record{At: f.l.Clock().Now(), Kind: kind, Verb: audit.CanaryVerb, Key: string(ci), Version: 1, KID: kid(0), Allowed: true}
			if _, err := f.j.Append(t.Context(), canary); err != nil {
				t.Fatal(err)
			}
		}
		if restart {
			f.restart()
		}
		f.wantCount(2, 0)
		if got := f.tally().LastAt; got != used {
			t.Errorf("restart %v: last used at %s, want %s", restart, got, used)
		}
	}
}
