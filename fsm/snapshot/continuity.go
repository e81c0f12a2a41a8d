package snapshot

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/epoch"
	"github.com/chancery-project/chancery/fsm/state"
)

// RowsContinuing is like Rows, but also verifies that the snapshot belongs to the history of v: see
// state.Continuity. A snapshot of a later epoch must carry the signature of an admin that v knows.
// Otherwise the error wraps state.ErrDiscontinuous.
//
// index is the last log entry that the snapshot is said to cover. It can exceed Header.Index,
// because not every entry of Raft reaches the state.
func (r *Reader) RowsContinuing(v *state.View, index uint64, fn func(t state.Table, key string, row []byte) error) error {
	mine := v.Cluster()
	if mine == nil {
		return r.Rows(fn)
	}
	if r.Header.ClusterID != mine.ID || r.Header.Epoch < mine.Epoch {
		return fmt.Errorf("%w: it is from cluster %q, epoch %d", state.ErrDiscontinuous, r.Header.ClusterID, r.Header.Epoch)
	}
	at := r.Header.Position()
	at.Index = max(at.Index, index)
	check, err := state.NewContinuity(v, at, r.Header.Clock)
	if err != nil {
		return err
	}
	var violation error // reported last, so that a damaged snapshot is called damaged
	err = r.Rows(func(t state.Table, key string, row []byte) error {
		if violation == nil {
			violation = check.Row(t, key, row)
		}
		return fn(t, key, row)
	})
	switch {
	case err != nil:
		return err
	case violation != nil:
		return violation
	case r.cluster.Epoch != r.Header.Epoch:
		return fmt.Errorf("%w: its header is of epoch %d and its rows of epoch %d", ErrDamaged, r.Header.Epoch, r.cluster.Epoch)
	case r.Header.Epoch > mine.Epoch:
		if err := epoch.Verify(v, r.Header.Epoch, r.cluster.Recovery); err != nil {
			return fmt.Errorf("%w: epoch %d: %w", state.ErrDiscontinuous, r.Header.Epoch, err)
		}
	}
	return check.Finish()
}
