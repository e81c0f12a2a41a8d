package client

import (
	"context"

	"github.com/chancery-project/chancery/transport/wire"
)

// Samples returns what a consumer can offer to its running verifier, to test that it rejects revoked
// keys and certificates. It needs the consumer's own token. Filter: wire.QuerySubjectKeys.
func (c *Client) Samples(ctx context.Context, consumer, key string, opts ...Option) (*wire.Samples, error) {
	return one[wire.Samples](ctx, c, wire.Path(wire.PathSamples, consumer), append(opts, Query(wire.QueryKey, key)))
}
