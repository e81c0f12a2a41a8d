package client

import (
	"context"
	"net/http"

	"github.com/chancery-project/chancery/transport/wire"
)

// Reapply commits the withdrawals that the named node has applied and the cluster has lost.
func (c *Client) Reapply(ctx context.Context, name string, r wire.Reapply, opts ...Option) (*wire.Reapplied, error) {
	return send[wire.Reapplied](ctx, c, http.MethodPost, wire.Path(wire.PathReapply, name), r, opts)
}
