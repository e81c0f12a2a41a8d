package client

import (
	"context"
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// NodeExposure lists what an attacker who controlled a node could have used or seen.
func (c *Client) NodeExposure(ctx context.Context, name string, opts ...Option) (*wire.NodeExposure, error) {
	e, err := one[wire.NodeExposure](ctx, c, wire.Path(wire.PathNodeExposure, name), opts)
	if err != nil {
		return nil, err
	}
	// Callers go on to remove the node by its ID.
	if lifecycle.CheckNodeID(lifecycle.NodeID(e.Node.ID)) != nil || !isNode(name, e.Node.Name, e.Node.ID) {
		return nil, fmt.Errorf("the server described node %.80q instead of %s", e.Node.Name, name)
	}
	c.nodeLookups.LoadOrStore(e.Node.ID, name)
	return e, nil
}
