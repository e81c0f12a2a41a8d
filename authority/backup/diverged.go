package backup

import (
	"errors"
	"fmt"
	"math"
	"sort"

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
	shared := sort.Search(int(min(v.Position().LogSize, other.Position().LogSize)), func(leaf int) bool {
		ours, ourErr := tlog.TreeHash(int64(leaf+1), v.Hashes())
		theirs, theirErr := tlog.TreeHash(int64(leaf+1), other.Hashes())
		err = errors.Join(err, ourErr, theirErr)
		return ours != theirs
	})
	if err != nil {
		return fmt.Errorf("compare the logs: %w", err)
	}
	f, _, err := collect(other, uint64(shared), math.MaxInt)
	return errors.Join(err, e.AddRecords(v, f.records, file, node))
}
