package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"syscall"
	"testing"

	"github.com/chancery-project/chancery/fsm"
)

// TestExitCodes: a supervisor may start a node with a bad disk again, and must not
// do so with one that needs a person.
func TestExitCodes(t *testing.T) {
	for name, c := range map[string]struct {
		reason error
		code   int
		says   string
	}{
		"damaged log":   {fmt.Errorf("read raft entry: %w: %w", ErrEntryDigest, errRebuild), fsm.ExitUntrusted, "node rebuild"},
		"stuck":         {fmt.Errorf("%w: run: chancery node rebuild", ErrStuck), fsm.ExitUntrusted, "node rebuild"},
		"failed write":  {fmt.Errorf("write raft entries: input/output error: %w", errDisk), fsm.ExitStorage, "disk"},
		"removed":       {fmt.Errorf("%w, say n1, n2", errRemoved), fsm.ExitUntrusted, "removed from the cluster"},
		"state machine": {errors.New("anything else"), 0, ""},
	} {
		var b strings.Builder
		code := announce(slog.New(slog.NewTextHandler(&b, nil)), c.reason)
		if code != c.code || !strings.Contains(b.String(), c.says) || (code != 0) == (b.Len() == 0) {
			t.Errorf("%s: code %d, said %q", name, code, b.String())
		}
	}
}

// TestFullDiskAtASync: only a write that was refused may be repeated.
func TestFullDiskAtASync(t *testing.T) {
	for name, c := range map[string]struct {
		err    error
		broken bool
	}{
		"a write":            {&fs.PathError{Op: "write", Path: "log.db", Err: syscall.ENOSPC}, false},
		"a write, by quota":  {fmt.Errorf("store: %w", &fs.PathError{Op: "write", Path: "log.db", Err: syscall.EDQUOT}), false},
		"a sync":             {&fs.PathError{Op: "sync", Path: "log.db", Err: syscall.ENOSPC}, true},
		"a sync, by syscall": {syscall.ENOSPC, true}, // fdatasync, as bbolt calls it on Linux
		"another fault":      {&fs.PathError{Op: "write", Path: "log.db", Err: syscall.EIO}, true},
	} {
		stopped := error(nil)
		s := &failStop{fatal: func(reason error) { stopped = reason }}
		err := s.write("raft entries", func() error { return c.err })
		if !errors.Is(err, c.err) || (stopped != nil) != c.broken || (s.usable() != nil) != c.broken {
			t.Errorf("%s: %v; stopped by %v", name, err, stopped)
		}
		if c.broken && !errors.Is(stopped, errDisk) {
			t.Errorf("%s: stopped by %v, not as for a disk", name, stopped)
		}
	}
}
