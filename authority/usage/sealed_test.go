package usage_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/usage"
)

// newSegmentedFixture returns a fixture whose journal has about ten records in each segment.
func newSegmentedFixture(t *testing.T) *fixture {
	f := newFixture(t)
	f.stop()
	j, err := audit.Open(f.dir, audit.Options{Node: "alpha", Clock: f.l.Clock().Now, SegmentBytes: 4000, QueryWait: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	f.j = j
	t.Cleanup(func() { _ = j.Close() })
	return f
}

func (f *fixture) seal() {
	f.Helper()
	now := func() (time.Time, error) { return f.l.Clock().Now(), nil }
	if err := f.j.Seal(f.Context(), audit.SealOptions{Now: now}); err != nil {
		f.Fatal(err)
	}
}

func TestSealingKeepsAnswers(t *testing.T) {
	f, random := newSegmentedFixture(t), rand.New(rand.NewPCG(3, 4))
	began := f.l.Clock().Now()
	var pending []audit.Record
	for i := range 150 { // outcomes come late, out of order or never, over several days
		pending = append(pending, f.intent(fmt.Sprint("r", i), fmt.Sprint("caller", random.IntN(3))))
		for len(pending) > 0 && random.IntN(3) > 0 {
			n := random.IntN(len(pending))
			r := pending[n]
			pending = slices.Delete(pending, n, n+1)
			r.At, r.Kind = f.l.Clock().Now(), []audit.Kind{audit.SignReleased, audit.SignReleased, audit.SignRefused, audit.Decision}[random.IntN(4)]
			if _, err := f.j.Append(t.Context(), r); err != nil {
				t.Fatal(err)
			}
		}
		f.l.Clock().Advance(time.Duration(random.IntN(60)) * time.Minute)
	}
	var queries []usage.Query
	var want []usage.Answer
	for range 60 {
		q := usage.Query{Limit: []int{0, 3, 200}[random.IntN(3)], Summary: random.IntN(4) > 0, ByDay: true}
		if random.IntN(2) == 0 {
			q.Since = began.Add(time.Duration(random.IntN(40*60)) * time.Minute)
		}
		if random.IntN(2) == 0 {
			q.Until = began.Add(time.Duration(30*60+random.IntN(40*60)) * time.Minute)
		}
		if !q.Summary {
			q.AfterSeq = random.Uint64N(200)
		}
		queries, want = append(queries, q), append(want, f.search(q))
	}
	if all := f.search(usage.Query{Summary: true, ByDay: true}); all.Open == 0 || all.Released < 50 || len(all.Days) < 3 {
		t.Fatalf("the journal is too simple: %+v", all)
	}
	f.seal()
	for i, q := range queries {
		if got := f.search(q); !reflect.DeepEqual(got, want[i]) {
			t.Fatalf("%+v:\nsealed %+v\nplain  %+v", q, got, want[i])
		}
	}
}

func (f *fixture) signMany(n int) {
	f.Helper()
	for i := range n {
		f.sign(fmt.Sprint("r", i), "alice", true)
	}
}

func TestReportContinuesPastMissingSegment(t *testing.T) {
	for name, index := range map[string]int{"first": 0, "middle": 2} {
		t.Run(name, func(t *testing.T) {
			f := newSegmentedFixture(t)
			f.signMany(30)
			f.seal()
			sealed, err := filepath.Glob(filepath.Join(f.dir, "*.zst"))
			if err := errors.Join(err, os.Remove(sealed[index])); err != nil {
				t.Fatal(err)
			}
			r := f.collect(usage.Query{Limit: 200}, "", silent)
			if r.Complete || r.Released >= 30 || r.Entries[len(r.Entries)-1].RequestID != "r29" || !strings.Contains(f.ownReport(r).Why, "are missing") {
				t.Errorf("complete %t, %d released: %s", r.Complete, r.Released, f.ownReport(r).Why)
			}
			f.l.Clock().Advance(3 * time.Hour)
			if r := f.collect(usage.Query{Since: f.l.Clock().Now().Add(-time.Hour)}, "", silent); !r.Complete {
				t.Errorf("a range long after the loss is not complete: %s", f.ownReport(r).Why)
			}
		})
	}
}

func TestOldDamageLeavesRecentReportComplete(t *testing.T) {
	f := newSegmentedFixture(t)
	f.signMany(10)
	f.seal()
	rewrite(t, filepath.Join(f.dir, "audit-00000000000000000001.jsonl.zst"), func(b []byte) []byte { return b[:100] })
	f.l.Clock().Advance(3 * time.Hour)
	if r := f.collect(usage.Query{}, "", silent); r.Complete || f.ownReport(r).KnownAt != 0 {
		t.Errorf("whole history: %+v", f.ownReport(r))
	}
	if r := f.collect(usage.Query{Since: f.l.Clock().Now().Add(-time.Minute)}, "", silent); !r.Complete {
		t.Errorf("last minute: %s", f.ownReport(r).Why)
	}
}

func (f *fixture) ownReport(r usage.Report) usage.NodeReport {
	return r.Nodes[slices.IndexFunc(r.Nodes, func(n usage.NodeReport) bool { return n.ID == f.nodes[0] })]
}

func TestReportAfterRetention(t *testing.T) {
	f := newSegmentedFixture(t)
	f.signMany(30)
	f.seal()
	f.l.Clock().Advance(time.Hour)
	since := f.l.Clock().Now()
	f.signMany(2)
	if n, err := f.j.Prune(t.Context(), audit.PruneOptions{SealedBefore: since, KeepFrom: math.MaxUint64, Limit: 2,
		BackUp: func(context.Context, []string) error { return nil }}); n != 2 || err != nil {
		t.Fatalf("Prune() = %d, %v", n, err)
	}
	if r := f.collect(usage.Query{}, "", silent); r.Complete || !strings.Contains(f.ownReport(r).Why, "audit_retention deleted") {
		t.Errorf("whole history: complete %t: %s", r.Complete, f.ownReport(r).Why)
	}
	if r := f.collect(usage.Query{Since: since}, "", silent); !r.Complete || r.Released != 2 {
		t.Errorf("kept range: complete %t, %d released: %s", r.Complete, r.Released, f.ownReport(r).Why)
	}
}

func TestSearchReportsTimeout(t *testing.T) {
	f := newSegmentedFixture(t)
	f.signMany(10)
	f.seal()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if a, err := usage.Search(ctx, f.j, f.nodes[0], usage.Query{Key: string(ci), Summary: true}, f.l.Clock().Now()); err != nil || a.Cut == "" {
		t.Errorf("Search() = %+v, %v, want an answer that is marked as cut", a, err)
	}
}

func TestCanariesAreCountedSeparately(t *testing.T) {
	f := newSegmentedFixture(t)
	for i := range 20 {
		r := f.intent(fmt.Sprint("c", i), "alice")
		r.Kind, r.Verb = audit.SignReleased, audit.CanaryVerb
		if _, err := f.j.Append(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	f.signMany(3)
	query := usage.Query{ByDay: true, Canaries: true}
	r := f.collect(query, "", silent)
	if got := []uint64{r.Released, r.Canaries, r.CallerCanaries["alice"], r.Days[0].Canaries}; !slices.Equal(got, []uint64{23, 20, 20, 20}) {
		t.Errorf("got %+v", r)
	}
	f.seal()
	if r := f.collect(query, "", silent); r.Released != 23 || r.Canaries > 20 || r.Canaries+r.Unchecked < 20 {
		t.Errorf("after sealing: %+v", r)
	}
	if a := f.search(usage.Query{Summary: true}); a.Canaries+a.Unchecked != 0 || len(a.CallerCanaries) > 0 {
		t.Errorf("the response has fields that an older node rejects: %+v", a)
	}
}
