package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/chancery-project/chancery/authority/hsm/remote"
	"github.com/chancery-project/chancery/authority/provision"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/store"
)

// StoppedOrphans are the orphans in the key store of a node that is not running.
type StoppedOrphans struct {
	Orphans []provision.Orphan
	AsOf    lifecycle.Instant // time of the state with which they were compared
}

// OrphansHere lists the key pairs that the cluster does not need, for a node that is not
// running. It changes nothing.
func OrphansHere(ctx context.Context, c Config, log *slog.Logger) (out StoppedOrphans, err error) {
	p, err := openNodeFiles(c) // fails while the node runs
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, p.dir.Close()) }()
	ks, err := c.openKeyStore(ctx, p.dir.Keys(), p.member.ClusterID, remote.Open, log)
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, ks.Close()) }()
	err = store.Inspect(p.dir.State(), func(v *state.View) (err error) {
		out.AsOf = v.Clock()
		out.Orphans, err = provision.OrphansOf(ctx, ks, v, p.key.NodeID())
		return err
	})
	if err != nil {
		return out, fmt.Errorf("compare the key store with the state of the node: %w", err)
	}
	return out, nil
}
