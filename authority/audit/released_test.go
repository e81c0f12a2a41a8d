package audit

import (
	"bytes"
	"path/filepath"
	"testing"
)

// Each directory under testdata/released is the start of a journal that a release wrote.
func TestSealJournalsOfReleases(t *testing.T) {
	dirs := must(filepath.Glob(filepath.Join("testdata", "released", "*")))
	if len(dirs) == 0 {
		t.Fatal("no journals")
	}
	for _, released := range dirs {
		t.Run(filepath.Base(released), func(t *testing.T) {
			want, before := allLines(t, released), must(Verify(released))
			j := open(t, copyDir(t, released), Options{Node: before.Node, SegmentBytes: 1})
			appendN(t, j, 1)
			seal(t, j)
			if len(sealedPaths(j.dir)) != before.Segments || !bytes.HasPrefix(allLines(t, j.dir), want) {
				t.Error("the sealed journal does not have the original lines")
			}
			if _, err := Verify(j.dir, before.Head); err != nil {
				t.Error(err)
			}
			if got := len(must(queryAll(j, Filter{}))); uint64(got) != before.Records+1 {
				t.Errorf("read %d records, want %d", got, before.Records+1)
			}
		})
	}
}
