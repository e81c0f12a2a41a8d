package client

import (
	"context"

	"github.com/chancery-project/chancery/transport/wire"
)

// RevokeSources reports credentials or nodes as compromised. It revokes the tokens and ACME accounts
// that were derived from them, and their certificates can no longer renew themselves. A token in the
// list is revoked and an identity provider is removed. Any other source must have been removed before.
func (c *Client) RevokeSources(ctx context.Context, r wire.RevokeSources, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathRevokeSources, "", r, opts)
}
