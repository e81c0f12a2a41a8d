package store

import (
	"errors"
	"io/fs"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest"
)

func TestStoreWaitsForSpace(t *testing.T) {
	script := fsmtest.Script(9)
	want := stands(t, script)
	var full atomic.Bool
	full.Store(true)
	failed := make(chan struct{}, 1)
	dir := t.TempDir()
	s := open(t, dir, Options{commitEvery: time.Millisecond, crash: func(step string) error {
		if step != "commit: write" || !full.Load() {
			return nil
		}
		select {
		case failed <- struct{}{}:
		default:
		}
		return &fs.PathError{Op: "write", Path: fileName, Err: syscall.ENOSPC}
	}})
	half := len(script) / 2
	apply(t, s, batch(1, script[:half]))
	<-failed
	apply(t, s, batch(uint64(half)+1, script[half:]))
	if _, err := s.pin(); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("a snapshot on a full disk: %v", err)
	}

	full.Store(false)
	p, err := s.pin()
	if err != nil {
		t.Fatal(err)
	}
	p.release()
	if standOf(t, open(t, copyDir(t, dir), Options{})) != want[len(script)] {
		t.Error("the file does not have the applied entries")
	}
}
