package client

import (
	"context"

	"github.com/chancery-project/chancery/transport/wire"
)

// TestTokens returns a JWT of a consumer's test identity from each key pair that may sign. They are real
// credentials, with which a probe tests a running service. It needs the consumer's own token.
func (c *Client) TestTokens(ctx context.Context, consumer, key string, opts ...Option) (*wire.TestTokens, error) {
	return sign[wire.TestTokens](ctx, c, target{path: wire.Path(wire.PathTestTokens, consumer)}, wire.TestTokenRequest{Key: key}, opts)
}
