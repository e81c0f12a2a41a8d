package client

import (
	"context"

	"github.com/chancery-project/chancery/transport/wire"
)

// Lookup identifies keys, tokens and certificates by their hashes and kids. It omits what the caller may
// not read.
func (c *Client) Lookup(ctx context.Context, q wire.Lookup, opts ...Option) (*wire.LookupResult, error) {
	return ask[wire.LookupResult](ctx, c, wire.PathLookup, q, opts)
}
