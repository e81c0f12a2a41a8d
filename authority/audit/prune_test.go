package audit

import (
	"context"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func pruneAll() PruneOptions {
	return PruneOptions{SealedBefore: sealTime.Add(time.Hour), KeepFrom: math.MaxUint64, Limit: 100, Reason: "test",
		BackUp: func(context.Context, []string) error { return nil }}
}

func TestPruneSelectsSegments(t *testing.T) {
	errUpload := errors.New("upload failed")
	for name, c := range map[string]struct {
		edit func(*PruneOptions)
		want int
		err  error
	}{
		"all":           {func(*PruneOptions) {}, 3, nil},
		"limit":         {func(o *PruneOptions) { o.Limit = 2 }, 2, nil},
		"needed record": {func(o *PruneOptions) { o.KeepFrom = 10 }, 1, nil},
		"sealed later":  {func(o *PruneOptions) { o.SealedBefore = sealTime }, 0, nil}, // although every record is older
		"failed backup": {func(o *PruneOptions) { o.BackUp = func(context.Context, []string) error { return errUpload } }, 0, errUpload},
	} {
		t.Run(name, func(t *testing.T) {
			j := smallJournal(t, t.TempDir(), nil)
			seal(t, j)
			names, o := must(SegmentNames(j.dir)), pruneAll()
			var backedUp []string
			o.BackUp = func(_ context.Context, names []string) error { backedUp = names; return nil }
			c.edit(&o)
			if n, err := j.Prune(t.Context(), o); n != c.want || !errors.Is(err, c.err) || !slices.Equal(backedUp, names[:c.want]) {
				t.Fatalf("Prune() = %d, %v after backing up %v, want %d, %v", n, err, backedUp, c.want, c.err)
			}
			r, err := Verify(j.dir, j.Head())
			if err != nil || r.FirstSeq != uint64(5*c.want+1) || r.Pruned != (c.want > 0) || must(j.PrunedThrough()).IsZero() == r.Pruned {
				t.Errorf("Verify() = %+v, %v", r, err)
			}
			if got := must(queryAll(j, Filter{})); got[0].Seq != r.FirstSeq {
				t.Errorf("a query starts at %d", got[0].Seq)
			}
			if got := j.StartWarnings(Filter{}); (got != nil) != r.Pruned {
				t.Errorf("StartWarnings() = %q", got)
			}
			if got := j.StartWarnings(Filter{Since: must(j.PrunedThrough()).Add(time.Second)}); got != nil {
				t.Errorf("StartWarnings() = %q for a range after the deleted records", got)
			}
			if err := j.CheckSealed(t.Context(), 0); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestLossIsNotMistakenForPruning(t *testing.T) {
	j := smallJournal(t, t.TempDir(), nil)
	seal(t, j)
	if err := os.Remove(sealedPaths(j.dir)[1]); err != nil {
		t.Fatal(err)
	}
	if n, err := j.Prune(t.Context(), pruneAll()); n != 1 || err != nil {
		t.Fatalf("Prune() = %d, %v, want only the segment before the gap", n, err)
	}
	if n, err := j.Prune(t.Context(), pruneAll()); n != 0 || !errors.Is(err, ErrBroken) {
		t.Errorf("Prune() = %d, %v, want ErrBroken", n, err)
	}
	if _, err := Verify(j.dir); !errors.Is(err, ErrBroken) {
		t.Errorf("Verify() = %v, want ErrBroken", err)
	}

	if err := j.writeStart(journalStart{FirstSeq: 11, PrunedThrough: sealTime}); err != nil {
		t.Fatal(err)
	}
	if _, err := Verify(j.dir); !errors.Is(err, ErrBroken) {
		t.Errorf("with an edited start file, Verify() = %v, want ErrBroken", err)
	}
	if err := os.Remove(filepath.Join(j.dir, startFile)); err != nil {
		t.Fatal(err)
	}
	if r, err := Verify(j.dir); err != nil || r.Pruned || r.FirstSeq != 11 {
		t.Errorf("without a start file, Verify() = %+v, %v", r, err)
	}
}

func TestPruneKeepsUnsettledCertificates(t *testing.T) {
	j := open(t, t.TempDir(), Options{SegmentBytes: 2000})
	appendAll(t, j, append([]Record{{Kind: SignIntent, Key: "corp", KID: "k", Detail: CertificateDetail("01", sealTime, "")}}, signatures(5)...), 1)
	seal(t, j)
	if n, err := j.Prune(t.Context(), pruneAll()); n != 0 || !errors.Is(err, ErrUnsettled) {
		t.Fatalf("Prune() = %d, %v, want ErrUnsettled", n, err)
	}
	appendAll(t, j, []Record{SettledUpTo(j.Head().Seq)}, 1)
	if n, err := j.Prune(t.Context(), pruneAll()); n == 0 || err != nil {
		t.Errorf("after settling, Prune() = %d, %v", n, err)
	}
}

func TestRestoredSegmentKeepsRetentionPeriod(t *testing.T) {
	j := smallJournal(t, t.TempDir(), nil)
	first := filepath.Join(j.dir, segmentName(1))
	original := must(os.ReadFile(first))
	seal(t, j)
	replaceFile(t, first, original)
	if err := sealAt(j, sealTime.AddDate(1, 0, 0)); err != nil {
		t.Fatal(err)
	}
	if n, err := j.Prune(t.Context(), pruneAll()); n != 3 || err != nil {
		t.Errorf("Prune() = %d, %v", n, err)
	}
}

func TestRotateIfOlder(t *testing.T) {
	j := open(t, t.TempDir(), Options{Clock: func() time.Time { return sealTime }})
	appendN(t, j, 1)
	for want, limit := range []time.Time{sealTime, sealTime.Add(time.Second)} {
		if err := j.RotateIfOlder(limit); err != nil {
			t.Fatal(err)
		}
		appendN(t, j, 3)
		if got := len(must(SegmentNames(j.dir))); got != want+1 {
			t.Errorf("%d segments, want %d", got, want+1)
		}
	}
}
