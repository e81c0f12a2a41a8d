package client

import (
	"context"

	"github.com/chancery-project/chancery/transport/wire"
)

// SignSSH has an SSH certificate issued by a key of purpose ssh.
func (c *Client) SignSSH(ctx context.Context, key string, s wire.SignSSH, opts ...Option) (*wire.SSHCertificate, error) {
	path := wire.Path(wire.PathSSH, key)
	return issue[wire.SSHCertificate](ctx, c, path, path, s, opts)
}

// RenewSSH requests the successor of an SSH host certificate. The proof by the certificate's own
// key replaces any other credential. It covers the request ID, so pass WithRequestID.
func (c *Client) RenewSSH(ctx context.Context, serial string, r wire.RenewSSH, opts ...Option) (*wire.SSHCertificate, error) {
	return issue[wire.SSHCertificate](ctx, c, wire.Path(wire.PathRenewSSH, serial), wire.PathRenewSSH, r, opts)
}
