package client

import (
	"context"

	"github.com/chancery-project/chancery/transport/wire"
)

// AuthorizeImport lists the batches of certificates that ImportCertificates may upload to an
// imported CA. It is the only step of an import that can require a signature or approvals.
func (c *Client) AuthorizeImport(ctx context.Context, issuer string, r wire.AuthorizeImport, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathAuthorizeImport, issuer, r, opts)
}

// ImportCertificates uploads one authorized batch. Upload the CA's CRL with ImportCRL first.
func (c *Client) ImportCertificates(ctx context.Context, issuer string, batch wire.ImportCertificates, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathImportCertificates, issuer, batch, opts)
}
