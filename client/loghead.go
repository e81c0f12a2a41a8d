package client

import (
	"context"
	"fmt"

	"github.com/chancery-project/chancery/transport/wire"
)

// LogHead returns a node's signature over the log's first size events, without verifying it. Each
// node signs for itself, so select one with At.
func (c *Client) LogHead(ctx context.Context, size uint64, opts ...Option) (*wire.LogHead, error) {
	return one[wire.LogHead](ctx, c, wire.PathLogHead, append(opts, Query(wire.QuerySize, fmt.Sprint(size))))
}
