package cluster

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// installCrashPoints are messages that a node logs after it has stored a leader's snapshot, and before
// it has deleted its old log.
var installCrashPoints = []string{"copied to local snapshot", "state restored from a snapshot"}

// maxRejections is far more than a leader gets at one instant, unless it is in a livelock. That takes
// no time on the fake clock, so no timeout would end it.
const maxRejections = 2000

// Write receives the member's log, and crashes the member at the message in crashAt.
func (m *member) Write(line []byte) (int, error) {
	m.noteHandOver(line)
	if bytes.Contains(line, []byte("appendEntries rejected")) {
		if now := time.Now().UnixNano(); m.rejectedAt.Swap(now) != now {
			m.rejections.Store(0)
		}
		if m.rejections.Add(1) >= maxRejections {
			m.fatal(errors.New("livelock: a follower rejects every request"))
		}
	}
	if at := m.crashAt.Load(); at != nil && m.node.Load() != nil && bytes.Contains(line, []byte(*at)) && m.crashAt.CompareAndSwap(at, nil) {
		m.saveCrashImage()
	}
	return m.lab.record.Write(line)
}

func (m *member) crashImage() string { return m.root + ".crash" }

// saveCrashImage isolates the member and copies its files as kill -9 would leave them. A test cannot
// kill goroutines, so the node keeps running unheard until restoreCrashImage.
func (m *member) saveCrashImage() {
	m.lab.network.isolate(m, true)
	err := fs.ErrNotExist
	for errors.Is(err, fs.ErrNotExist) { // the node renamed a file during the copy
		err = errors.Join(os.RemoveAll(m.crashImage()), os.CopyFS(m.crashImage(), os.DirFS(m.root)))
	}
	if err != nil {
		m.lab.t.Error(err)
	}
	m.crashed.Store(true)
}

// restoreCrashImage stops the member, and discards what it has written since saveCrashImage.
func (m *member) restoreCrashImage() {
	m.lab.t.Helper()
	m.crash()
	if err := errors.Join(os.RemoveAll(m.root), os.Rename(m.crashImage(), m.root), os.Chmod(m.root, 0o700)); err != nil {
		m.lab.t.Fatal(err)
	}
	m.crashed.Store(false)
}

// markPowerLoss makes a stopped member distrust its state file, as it does after a power failure.
func (m *member) markPowerLoss() {
	m.lab.t.Helper()
	if err := os.WriteFile(filepath.Join(m.root, "boot"), []byte("another-boot open sound\n"), 0o600); err != nil {
		m.lab.t.Fatal(err)
	}
}

// fillableLog is a log on a disk that a test can fill.
type fillableLog struct {
	raft.LogStore
	full *atomic.Bool
}

func (l fillableLog) StoreLogs(entries []*raft.Log) error {
	if l.full.Load() {
		return syscall.ENOSPC
	}
	return l.LogStore.StoreLogs(entries)
}
