package backup

import (
	"errors"
	"fmt"
	"math"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// AddState is like AddHistory, but finds the entry at which the histories diverged. After an earlier
// recovery, other may have withdrawals at indexes that v has long since passed.
func (e *Evidence) AddState(v, other *state.View, file string, node lifecycle.NodeID) (err error) {
	if c := other.Cluster(); c == nil || c.ID != v.Cluster().ID {
		return errors.New("the state belongs to another cluster")
	}
	e.noteEpoch(v, other.Position().Epoch, node)
	e.notePendingReports(v, other)
	shared, err := v.SharedEvents(other.Position().LogSize, func(size uint64) (tlog.Hash, error) {
		return tlog.TreeHash(int64(size), other.Hashes())
	})
	var f found
	if err == nil {
		f, _, err = collect(other, shared, math.MaxInt)
	}
	if errors.Is(err, state.ErrArchiveUnavailable) { // the records themselves are never archived
		return e.AddHistory(v, other, 0, file, node)
	}
	if err != nil {
		return fmt.Errorf("compare the logs: %w", err)
	}
	return e.AddRecords(v, f.records, file, node)
}
