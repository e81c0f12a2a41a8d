package client

import (
	"context"

	"github.com/chancery-project/chancery/transport/wire"
)

// NodeExposure lists what an attacker who controlled a node could have used or seen.
func (c *Client) NodeExposure(ctx context.Context, name string, opts ...Option) (*wire.NodeExposure, error) {
	return one[wire.NodeExposure](ctx, c, wire.Path(wire.PathNodeExposure, name), opts)
}
