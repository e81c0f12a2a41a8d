package cluster

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// TestFailedSnapshotLeavesNothing: raft keeps what it wrote, and the next try fills the
// disk a little more.
func TestFailedSnapshotLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	s, err := openSnapshots(dir, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	begin := func() raft.SnapshotSink {
		sink, err := s.Create(1, 7, 2, raft.Configuration{}, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := sink.Write(make([]byte, 1<<16)); err != nil {
			t.Fatal(err)
		}
		return sink
	}
	left := func(want int, when string) {
		t.Helper()
		if entries, err := os.ReadDir(filepath.Join(dir, "snapshots")); err != nil || len(entries) != want {
			t.Errorf("%s: %v, %v, want %d entries", when, entries, err, want)
		}
	}
	sink := begin()
	// The description cannot be written, as on a full disk.
	meta := filepath.Join(dir, "snapshots", sink.ID()+".tmp", "meta.json")
	if err := os.Remove(meta); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(meta, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err == nil {
		t.Error("a snapshot without a description was taken")
	}
	left(0, "failed")
	if err := begin().Cancel(); err != nil {
		t.Error(err)
	}
	left(0, "cancelled")
	if err := begin().Close(); err != nil {
		t.Error(err)
	}
	left(1, "written")
}

// A node can write its own snapshot while it receives the leader's at the same entry. The fake clock
// puts both in one millisecond.
func TestConcurrentSnapshotsAtOneEntry(t *testing.T) {
	for name, finish := range map[string]func(raft.SnapshotSink) error{"cancel": raft.SnapshotSink.Cancel, "close": raft.SnapshotSink.Close} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				s, err := openSnapshots(t.TempDir(), hclog.NewNullLogger())
				if err != nil {
					t.Fatal(err)
				}
				create := func(content string) raft.SnapshotSink {
					sink, err := s.Create(1, 7, 2, raft.Configuration{}, 1, nil)
					if err != nil {
						t.Fatal(err)
					}
					if _, err := io.WriteString(sink, content); err != nil {
						t.Fatal(err)
					}
					return sink
				}
				own, received := create("own"), create("received")
				if err := errors.Join(finish(received), own.Close()); err != nil {
					t.Fatal(err)
				}
				_, r, err := s.Open(own.ID())
				if err != nil {
					t.Fatal(err)
				}
				got, err := io.ReadAll(r)
				if err := errors.Join(err, r.Close()); err != nil || string(got) != "own" {
					t.Errorf("got %q, %v, want %q", got, err, "own")
				}
			})
		})
	}
}
