package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/chancery-project/chancery/fsm"
	"github.com/chancery-project/chancery/fsm/osfile"
)

// ErrBroken is returned by every call after damage was found or a write failed.
var ErrBroken = errors.New("raft store is not used after damage")

// What to do next, at the end of a reason to stop.
var (
	errRebuild = errors.New("this node's raft log is damaged, the other nodes' are not concerned. Run: chancery node rebuild")
	errDisk    = errors.New("check the disk under data_dir, then start the node again; if it stops once more run: chancery node rebuild")
)

// failStop ends the process at the first damage. If its hook returns, as in tests, all
// later calls are refused, so that no damaged data is used.
type failStop struct {
	fatal  func(reason error)
	next   error // says what to do after damage; nil = errRebuild
	broken atomic.Pointer[error]
}

// Exit is the default of Config.Fatal. It logs the reason and what to do next, and ends the
// process with the exit codes of fsm.Exit. Deferred functions do not run, because nothing
// may be written any more.
func Exit(log *slog.Logger) func(reason error) {
	return func(reason error) {
		if code := announce(log, reason); code != 0 {
			os.Exit(code)
		}
		fsm.Exit(log)(reason)
	}
}

// announce logs a reason from this package and returns the exit code; 0 for reasons of the
// state machine.
func announce(log *slog.Logger, reason error) (code int) {
	if errors.Is(reason, errRemoved) || errors.Is(reason, errFormerEpoch) || errors.Is(reason, errOldMajority) {
		log.Error("stopping", "reason", reason.Error())
		return fsm.ExitUntrusted
	}
	switch {
	case errors.Is(reason, errRebuild), errors.Is(reason, ErrStuck):
		code = fsm.ExitUntrusted
	case errors.Is(reason, errDisk):
		code = fsm.ExitStorage
	default:
		return 0
	}
	log.Error("stopping: the raft store cannot be used", "reason", reason.Error())
	return code
}

func (s *failStop) usable() error {
	if err := s.broken.Load(); err != nil {
		return *err
	}
	return nil
}

func (s *failStop) fail(reason error) error {
	wrapped := fmt.Errorf("%w: %w", ErrBroken, reason)
	if s.broken.CompareAndSwap(nil, &wrapped) {
		s.fatal(reason)
	}
	return wrapped
}

// damaged stops the process because of damaged data.
func (s *failStop) damaged(what string, err error) error {
	return s.fail(fmt.Errorf("read %s: %w: %w", what, err, cmp.Or(s.next, errRebuild)))
}

// read runs a read. Every error except "not found" and "closed" means damage. These two are
// returned unwrapped, because Raft compares them with == and by their text.
func (s *failStop) read(what string, f func() error) error {
	if err := s.usable(); err != nil {
		return err
	}
	err := f()
	if err == nil || err == raft.ErrLogNotFound || err == raftboltdb.ErrKeyNotFound || errors.Is(err, bolterrors.ErrDatabaseNotOpen) {
		return err
	}
	return s.damaged(what, err)
}

// write runs a write. After a failure nobody knows what the kernel has in its cache, and a
// second sync could report success wrongly. So the process ends. The exception is a full
// disk: bbolt notices it before it syncs, the transaction is rolled back, and Raft steps
// down.
func (s *failStop) write(what string, f func() error) error {
	if err := s.usable(); err != nil {
		return err
	}
	err := f()
	if err == nil || errors.Is(err, bolterrors.ErrDatabaseNotOpen) || osfile.IsNoSpace(err) {
		return err
	}
	return s.fail(fmt.Errorf("write %s: %w: %w", what, err, errDisk))
}
