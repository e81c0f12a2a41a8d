package client

import (
	"context"

	"github.com/chancery-project/chancery/transport/wire"
)

// Ceremony returns what the cluster needs from its offline root and escrow keys.
func (c *Client) Ceremony(ctx context.Context, opts ...Option) (*wire.Ceremony, error) {
	return one[wire.Ceremony](ctx, c, wire.PathCeremony, opts)
}

// ImportParentCRL stores the CRL of the external CA that signed an issuer's certificate. Every node
// then serves that CRL.
func (c *Client) ImportParentCRL(ctx context.Context, name string, crl wire.ImportParentCRL, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathImportParentCRL, name, crl, opts)
}
