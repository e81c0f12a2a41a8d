package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"syscall"
	"time"

	"github.com/chancery-project/chancery/cluster/clock"
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/fsm/ledger"
)

// lookAtSpaceEvery is how often the free space is checked. If the disk fills up in between, the
// state file, Raft's log or the journal releases the reserve.
const lookAtSpaceEvery = 500 * time.Millisecond

// diskFull is the reason that everybody gets while the reserve is released.
const diskFull = "its disk is full: free some space under data_dir; meanwhile it accepts only revocations and similar changes"

// maxSpacePause is the longest time between two starts that fail although the disk has some space.
const maxSpacePause = time.Minute

// checkSpace refuses signatures while the disk is full. Callers retry on another node, as they do if
// this one has no lease.
func (d *Daemon) checkSpace() error {
	if d.full.Load() {
		return &ledger.NoLeaseError{Reason: diskFull}
	}
	return nil
}

func isNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// awaitSpace waits after a start has failed for lack of space: for at least pause, and until the data
// directory accepts writes.
func (c *Config) awaitSpace(ctx context.Context, log *slog.Logger, cause error, pause time.Duration) error {
	reason := fmt.Sprintf("waiting for disk space: free some under %s, and the node starts by itself (%v)", c.DataDir, cause)
	earliest := time.Now().Add(pause)
	return c.awaitDependency(ctx, log, func() (string, error) {
		if time.Now().Before(earliest) || isNoSpace(disk.ProbeSpace(c.DataDir)) {
			return reason, nil
		}
		return "", nil // the start reports any other error
	})
}

// lookAtSpace releases or restores the disk reserve, and logs it.
func (d *Daemon) lookAtSpace() (full bool) {
	changed, err := d.reserve.Tend()
	if err != nil {
		if text := err.Error(); text != d.spaceTrouble {
			d.spaceTrouble = text
			d.log.Warn("keep space in reserve", "err", err)
		}
	} else {
		d.spaceTrouble = ""
	}
	full = d.reserve.Full()
	d.full.Store(full)
	switch {
	case changed && full:
		d.log.Error("the disk is full: this node has released its reserve, and accepts only revocations and similar changes",
			"data_dir", d.files.dir.Root(), "next", "free some space under data_dir; the node then resumes by itself")
	case changed:
		d.log.Info("there is room on the disk again", "data_dir", d.files.dir.Root())
	}
	return full
}

// tendSpace watches the disk while the node runs. A leader with a full disk hands
// leadership over once, as another node may have space. If that has none either, it would
// only hand it back.
func (d *Daemon) tendSpace(ctx context.Context) {
	handed := false
	for range clock.Every(ctx, lookAtSpaceEvery) {
		switch full := d.lookAtSpace(); {
		case !full:
			handed = false
		case !handed && d.node.Leadership().Self:
			handed = true
			d.handOver(ctx)
		}
	}
}

func (d *Daemon) handOver(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if err := d.node.TransferLeadership(ctx, ""); err != nil {
		d.log.Warn("hand leadership over, because the disk is full", "err", err)
	}
}
