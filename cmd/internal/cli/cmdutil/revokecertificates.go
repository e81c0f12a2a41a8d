package cmdutil

import (
	"context"
	"errors"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

// RevokeCertificates sends a revocation, which must also succeed during a rolling upgrade. If a node does
// not know Exact, it omits that field: no revocation covers a series while the cluster has such a node.
func RevokeCertificates(ctx context.Context, c *client.Client, in wire.RevokeCertificates, opts ...client.Option) (*wire.Operation, error) {
	op, err := c.RevokeCertificates(ctx, in, opts...)
	if refused, ok := errors.AsType[*wire.Error](err); ok && in.Exact && refused.Unrecognized {
		in.Exact = false
		return c.RevokeCertificates(ctx, in, opts...)
	}
	return op, err
}
