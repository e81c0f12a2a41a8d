package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/remote"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/cluster/keyring"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// RestoreOptions say from what a cluster starts again whose data directories are all lost.
type RestoreOptions struct {
	Snapshot io.Reader // of the state, as `chancery snapshot save` writes it, verified as a whole
	Cluster  string    // id, as in the snapshot
	Index    uint64    // of the newest entry in the snapshot
	Version  string    // of this program
	RecoverOptions

	// Rehearse is like Plan, but works beside the running cluster: it ignores this node's data
	// directory and key store, and the members that still run.
	Rehearse bool
}

// Restore makes an empty data directory that of a new node, which goes on alone with the
// state of a backup. The node of the same name in that state is removed, and the new one may
// take over the key pairs in its key store. A plan changes nothing.
func Restore(ctx context.Context, c Config, o RestoreOptions, log *slog.Logger) (plan RecoveryPlan, err error) {
	switch {
	case o.Rehearse:
		o.Plan = true
	case founded(c.DataDir):
		return plan, occupiedError(c.DataDir, o.Cluster)
	case o.planOnly():
		if err := checkRestoreTarget(ctx, c, o.Cluster, log); err != nil {
			return plan, fmt.Errorf("restore: %w", err)
		}
	}
	if o.planOnly() {
		// The plan is made from the same files, in a directory of its own.
		c.KeyStore.ProtectIdentity = false // its identity is discarded, and the token must not change
		c.DataDir, err = os.MkdirTemp(filepath.Dir(filepath.Clean(c.DataDir)), ".chancery-plan-")
		if errors.Is(err, os.ErrPermission) { // the service user owns only the data directory itself
			c.DataDir, err = os.MkdirTemp("", "chancery-plan-")
		}
		if err != nil {
			return plan, fmt.Errorf("restore: make a place for the plan: %w", err)
		}
		defer func() { err = errors.Join(err, os.RemoveAll(c.DataDir)) }()
	}
	now := time.Now()
	p, err := newNodeFiles(c, o.Cluster, now)
	if err != nil {
		return plan, fmt.Errorf("restore: %w", err)
	}
	defer func() { err = errors.Join(err, p.close()) }()
	if _, err := os.Stat(p.dir.RaftLog()); err == nil { // an earlier restore did not end
		if _, err := p.dir.SetAside(); err != nil {
			return plan, fmt.Errorf("restore: %w", err)
		}
	}
	if err := cluster.PlaceSnapshot(p.dir, p.key.NodeID(), c.Advertise.Node, o.Index, o.Snapshot, log); err != nil {
		return plan, fmt.Errorf("restore: %w", err)
	}
	s, err := cluster.OpenSurvivor(cluster.Config{ID: p.key.NodeID(), Dir: p.dir, Address: c.Advertise.Node, Logger: log, WithoutGuard: true})
	if err != nil {
		return plan, fmt.Errorf("restore: %w", err)
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	plan, begin, err := planRestore(ctx, c, s, &o)
	if err != nil {
		return plan, err
	}
	record := p.record(c, o.Version)
	begin.Node, begin.Incarnation = &record, record.Incarnation
	if err := o.begin(s, begin, &plan, now); err != nil || o.planOnly() {
		return plan, err
	}
	if err := p.finishRestore(c, s.View, now); err != nil {
		return plan, err
	}
	plan.Done = true
	return plan, nil
}

// checkRestoreTarget checks what a plan does not use, but the restore does: the data directory, and
// the key store that encrypts the new identity. It changes neither.
func checkRestoreTarget(ctx context.Context, c Config, clusterID string, log *slog.Logger) (err error) {
	access := func(path string, mode uint32) error {
		return unix.Faccessat(unix.AT_FDCWD, path, mode, unix.AT_EACCESS)
	}
	dir := filepath.Clean(c.DataDir)
	for notExist(access(dir, unix.F_OK)) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	if err := access(dir+"/.", unix.W_OK); err != nil {
		return fmt.Errorf("cannot write to %s: %w", dir, err)
	}
	if !c.KeyStore.ProtectIdentity {
		return nil
	}
	keys, err := os.MkdirTemp("", "chancery-plan-") // opening a software key store may create files
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(keys)) }()
	ks, err := c.openKeyStore(ctx, keys, clusterID, remote.Open, log)
	if err != nil {
		return c.identityUnavailable(err)
	}
	defer func() { err = errors.Join(err, ks.Close()) }()
	if c.protectsIdentityByDefault() {
		return nil // the restore does without a key
	}
	keeper, ok := ks.(hsm.IdentityKeeper)
	if !ok {
		return errNoIdentityKey
	}
	existing, err := keeper.IdentityKeys(ctx)
	for _, key := range existing {
		clear(key)
	}
	if err != nil {
		return c.identityUnavailable(err)
	}
	return nil
}

// occupiedError explains why a backup cannot be restored into the data directory of a member.
func occupiedError(dataDir, backupCluster string) error {
	var m membership
	b, err := os.ReadFile(filepath.Join(dataDir, "identity", membershipFile))
	if err == nil && json.Unmarshal(b, &m) == nil && m.ClusterID != backupCluster {
		return fmt.Errorf("restore: the data directory %s belongs to a different cluster (ID %s) than the backup (ID %s). Nodes that start without data can form a new, empty cluster. "+
			"To replace that cluster with the backup, stop all nodes, move each node's data directory aside, and run this command again. Keep the other nodes stopped until this one is running",
			dataDir, m.ClusterID, backupCluster)
	}
	return fmt.Errorf("restore: the data directory %s belongs to a cluster already. If it is whole: chancery recover. If not, move it away first. To test a backup, use --rehearse", dataDir)
}

func planRestore(ctx context.Context, c Config, s *cluster.Survivor, o *RestoreOptions) (plan RecoveryPlan, begin *command.BeginEpoch, err error) {
	begin = &command.BeginEpoch{Epoch: s.View.Cluster().Epoch + 1, Base: s.Last, Held: !o.NothingWithdrawn, HoldsAll: true}
	plan = RecoveryPlan{Cluster: s.View.Cluster().Name, Node: c.NodeName, Epoch: begin.Epoch, Entry: s.Last, EntryAt: s.LastAt.UTC(), Complete: s.LastAt.UTC(), Restored: true}
	var others []*lifecycle.Node
	for _, n := range s.View.Nodes() {
		if n.Status == lifecycle.Removed {
			continue
		}
		begin.Gone = append(begin.Gone, n.ID)
		if n.Name == c.NodeName {
			begin.Replaces = n.ID
		} else {
			plan.Gone = append(plan.Gone, n.Name)
		}
		if n.Addrs.Node != c.Advertise.Node && !o.Rehearse {
			others = append(others, n)
		}
	}
	slices.Sort(plan.Gone)
	if alive := runningMembers(ctx, s.View.Cluster().ID, others); len(alive) > 0 {
		return plan, nil, fmt.Errorf("restore: %s answers and may still be a member of this cluster. If it has its data, use chancery join or chancery recover instead. Otherwise stop it and retry. To test a backup while the cluster runs, use --rehearse", strings.Join(alive, " and "))
	}
	return plan, begin, nil
}

// finishRestore stores what a member needs besides the log. The secrets that the members
// shared were lost with their disks.
func (p *nodeFiles) finishRestore(c Config, v *state.View, now time.Time) error {
	bundle, err := identity.NewBundle(p.ca.Certificate())
	if err != nil {
		return err
	}
	leaf, err := p.ca.IssueNode(p.key.Public(), c.hosts(), now)
	if err != nil {
		return err
	}
	return p.finish(leaf, bundle, [][]byte{keyring.NewKey()}, membership{ClusterID: v.Cluster().ID, ClusterName: v.Cluster().Name, NodeName: c.NodeName})
}

// CABundle returns the CA certificates that a node trusts, as PEM. Its server may be running.
func CABundle(c Config) ([]byte, error) {
	b, err := identity.NewStore(filepath.Join(c.DataDir, "identity")).LoadBundle()
	if err != nil {
		return nil, fmt.Errorf("read the CA bundle of this node: %w", err)
	}
	return b.PEM(), nil
}

// NodeID returns the ID of a node. Its server may be running.
func NodeID(c Config) (lifecycle.NodeID, error) {
	if !founded(c.DataDir) {
		return "", errNotMember
	}
	return identity.NewStore(filepath.Join(c.DataDir, "identity")).NodeID()
}
