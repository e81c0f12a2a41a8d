package replaytest

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/store"
)

// oldestFormat is the format of the first release.
const oldestFormat = 3

// TestReplay applies each recorded log to an empty state, and compares the result with the
// release's at each checkpoint and at the end.
func TestReplay(t *testing.T) {
	paths, err := filepath.Glob(filepath.Join("testdata", "*"+extension))
	if err != nil {
		t.Fatal(err)
	}
	recorded := map[uint64]bool{}
	for _, path := range paths {
		r := readRecording(t, path)
		recorded[r.Format] = true
		t.Run(strings.TrimSuffix(filepath.Base(path), extension), func(t *testing.T) {
			t.Parallel()
			replay(t, r)
		})
	}
	for format := uint64(oldestFormat); format < command.MaxFormat; format++ {
		if !recorded[format] {
			t.Errorf("testdata has no log of the released format %d: record one as the package comment describes", format)
		}
	}
}

func replay(t *testing.T, r recording) {
	s := openStore(t, t.TempDir())
	marks := map[uint64]summary{} // by the index of the MarkCheckpoint entry
	checkpoints := 0
	for _, e := range r.Commands {
		cmd, err := command.Decode(e.Data)
		if err != nil {
			t.Fatalf("decode entry %d: %v", e.Index, err)
		}
		// Apply also compares checkpoints, but only those that it accepts.
		if c, ok := cmd.Body.(*command.RecordCheckpoint); ok {
			want := summary{Digest: [32]byte(c.Digest), LogSize: c.LogSize, LogRoot: [32]byte(c.Root)}
			if got := marks[c.MarkIndex]; got != want {
				t.Fatalf("the state differs at the checkpoint of entry %d, after %d equal checkpoints:\n got %s\nwant %s", c.MarkIndex, checkpoints, got, want)
			}
			checkpoints++
		}
		if _, err := s.ApplyBatch([]store.Entry{{Index: e.Index, Term: e.Term, Data: e.Data}}); err != nil {
			t.Fatalf("apply entry %d (%s): %v", e.Index, cmd.Body.Kind(), err)
		}
		if cmd.Body.Kind() == command.KindMarkCheckpoint {
			marks[e.Index] = summarize(s)
		}
	}
	if got := summarize(s); got != r.End {
		t.Fatalf("the state differs at the end of the log, after %d equal checkpoints:\n got %s\nwant %s", checkpoints, got, r.End)
	}
	t.Logf("%d commands, %d checkpoints, %d events", len(r.Commands), checkpoints, r.End.LogSize)
}

func openStore(t *testing.T, dir string) *store.Store {
	t.Helper()
	s, err := store.Open(dir, store.Options{Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

func summarize(s *store.Store) summary {
	position, digest := s.Digest()
	return summary{Digest: digest, LogSize: position.LogSize, LogRoot: position.LogRoot}
}

func (s summary) String() string {
	return fmt.Sprintf("digest %x, %d events, log root %x", s.Digest, s.LogSize, s.LogRoot)
}
