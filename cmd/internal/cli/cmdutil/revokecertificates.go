package cmdutil

import (
	"context"
	"errors"
	"slices"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

// RevokeCertificates sends a revocation, which must also succeed during a rolling upgrade. If a node does
// not know Exact, it omits that field: no revocation covers a series while the cluster has such a node.
func RevokeCertificates(ctx context.Context, c *client.Client, in wire.RevokeCertificates, opts ...client.Option) (*wire.Operation, error) {
	op, err := c.RevokeCertificates(ctx, in, opts...)
	if refused, ok := errors.AsType[*wire.Error](err); ok && in.Exact && refused.MayNeedNewerServer() {
		in.Exact = false
		return c.RevokeCertificates(ctx, in, opts...)
	}
	return op, err
}

// CertificatesInState returns one page of the certificates that a value of wire.QueryState selects, also
// during a rolling upgrade. A node that does not know wire.CertificateUnrevoked calls those good.
func CertificatesInState(ctx context.Context, c *client.Client, state string, opts ...client.Option) (wire.List[wire.Certificate], error) {
	page, err := c.Certificates(ctx, append(slices.Clip(opts), client.Query(wire.QueryState, state))...)
	if state == wire.CertificateUnrevoked && wire.CodeOf(err) == wire.Invalid {
		return CertificatesInState(ctx, c, wire.Good, opts...)
	}
	return page, err
}
