package cluster

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/chancery-project/chancery/cluster/disk"
)

// recordRollback remembers that the data directory was older than it should be. Catching up
// repairs the log, but not the audit journal or local seals, so an operator must hear of it.
func (n *Node) recordRollback(why string) {
	text := fmt.Sprintf("%s (detected at %s)\n", why, n.Wall().UTC().Format(time.RFC3339))
	if err := disk.WriteFileAtomic(n.Dir.Rollback(), []byte(text), disk.FileMode); err != nil {
		n.Logger.Error("record the rollback of the data directory", "err", err)
	}
	n.oldDisk.Store(true)
	n.rolledBack.Store(true)
}

var errRolledBack = errors.New("this node's disk was rolled back, and the node has not caught up yet")

// CheckRollback fails from the detection of a rollback until the node has caught up. A guard that
// is missing or unreadable does not count as a detection.
func (n *Node) CheckRollback() error {
	if n.oldDisk.Load() && n.Probation() != "" {
		return errRolledBack
	}
	return nil
}

// WasRolledBack reports whether a rollback was on record at startup or has been detected since.
func (n *Node) WasRolledBack() bool { return n.rolledBack.Load() }

// Rollback describes a detected rollback of the data directory. It returns "" if there was none,
// or if an operator has deleted the record.
func (n *Node) Rollback() string {
	if !n.rolledBack.Load() { // every report calls this method
		return ""
	}
	return readRollback(n.Dir)
}

func readRollback(dir *disk.Dir) string {
	switch b, err := os.ReadFile(dir.Rollback()); {
	case errors.Is(err, os.ErrNotExist):
		return ""
	case err != nil:
		return err.Error()
	default:
		return fmt.Sprintf("%.500s", strings.TrimSpace(string(b)))
	}
}
