package custody

import (
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// RecordKit stores a kit's record in the cluster. If another kit is recorded, it replaces that one only
// if mayReplace returns nil.
func RecordKit(s *cmdutil.Session, conn *client.Client, record lifecycle.Kit, mayReplace func(recorded *lifecycle.Kit) error) error {
	ExtendTimeout(s)
	cluster, err := conn.Cluster(s.Ctx, client.Consistency(wire.Linearizable))
	if err != nil {
		return err
	}
	if cluster.Format < command.Format10 {
		record.EscrowKey = nil
	}
	switch {
	case cluster.Kit == nil:
	case cluster.Kit.SameKeys(&record):
		if record.EscrowKey == nil || cluster.Kit.EscrowKey != nil {
			return nil
		}
	default:
		if err := mayReplace(cluster.Kit); err != nil {
			return err
		}
	}
	op, err := conn.SetCluster(s.Ctx, wire.SetCluster{Settings: cluster.Settings, Kit: &record, Comment: "record the kit"}, client.IfMatch(cluster.Revision), client.BasedOn(cluster))
	if err == nil && op.Error != nil {
		return op.Error
	}
	return err
}
