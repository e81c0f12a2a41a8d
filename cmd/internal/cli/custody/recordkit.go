package custody

import (
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// RecordKit stores the kit's public keys in the cluster, so that status can tell whether the kit could
// restore it. If another kit is recorded, it replaces that one only if mayReplace returns nil.
func RecordKit(s *cmdutil.Session, conn *client.Client, public *kit.Public, mayReplace func(recorded *lifecycle.Kit) error) error {
	record, err := public.Record()
	if err != nil {
		return err
	}
	ExtendTimeout(s)
	cluster, err := conn.Cluster(s.Ctx, client.Consistency(wire.Linearizable))
	switch {
	case err != nil:
		return err
	case cluster.Kit == nil:
	case *cluster.Kit == record:
		return nil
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
