package client

import (
	"context"
	"net/http"

	"github.com/chancery-project/chancery/transport/wire"
)

// CreateIssuer makes an issuer and its key. The nodes then make its CA certificates.
func (c *Client) CreateIssuer(ctx context.Context, is wire.CreateIssuer, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathIssuers, "", is, opts)
}

// Issuers lists issuers, sorted by name.
func (c *Client) Issuers(ctx context.Context, opts ...Option) (wire.List[wire.Issuer], error) {
	return list[wire.Issuer](ctx, c, wire.PathIssuers, opts)
}

// Issuer returns one issuer with the CA certificates of its instances.
func (c *Client) Issuer(ctx context.Context, name string, opts ...Option) (*wire.Issuer, error) {
	return one[wire.Issuer](ctx, c, wire.Path(wire.PathIssuer, name), opts)
}

// SetIssuer changes the settings for the next CA certificates, CRLs and OCSP answers.
// Narrower limits also apply to every new certificate below the issuer, once the change is fenced.
// Settings that are left out stay as they are.
func (c *Client) SetIssuer(ctx context.Context, name string, t wire.IssuerTerms, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathIssuerTerms, name, t, opts)
}

// RequestCACert makes a node sign the certificate request for its instance of an external
// issuer. At selects the node; otherwise any node does it for its own instance.
func (c *Client) RequestCACert(ctx context.Context, issuer string, r wire.RequestCACert, opts ...Option) (*wire.CACertRequest, error) {
	return send[wire.CACertRequest](ctx, c, http.MethodPost, wire.Path(wire.PathIssuerRequest, issuer), r, opts)
}

// ImportCACert stores the CA certificate for an instance of an external issuer.
func (c *Client) ImportCACert(ctx context.Context, name string, cert wire.ImportCACert, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathImportCACert, name, cert, opts)
}

// Affected lists the certificates that one node's instance signed and that are still valid.
// Query: wire.QueryNode.
func (c *Client) Affected(ctx context.Context, issuer string, opts ...Option) (wire.List[wire.Certificate], error) {
	return list[wire.Certificate](ctx, c, wire.Path(wire.PathAffected, issuer), opts)
}

// Profiles lists all profiles, including the built-in ones.
func (c *Client) Profiles(ctx context.Context, opts ...Option) (wire.List[wire.Profile], error) {
	return list[wire.Profile](ctx, c, wire.PathProfiles, opts)
}

// Profile returns one profile.
func (c *Client) Profile(ctx context.Context, name string, opts ...Option) (*wire.Profile, error) {
	return one[wire.Profile](ctx, c, wire.Path(wire.PathProfile, name), opts)
}

// SetProfile adds or replaces a profile. In a signed change, hosts in name rules must be ASCII
// (A-labels).
func (c *Client) SetProfile(ctx context.Context, name string, p wire.SetProfile, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathProfile, name, p, opts)
}

// DropProfile removes a profile.
func (c *Client) DropProfile(ctx context.Context, name string, d wire.DropProfile, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathDropProfile, name, d, opts)
}
