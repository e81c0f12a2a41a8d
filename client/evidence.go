package client

import (
	"context"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// ConfirmPurpose confirms that a key is still needed, and why.
func (c *Client) ConfirmPurpose(ctx context.Context, name string, r wire.ConfirmPurpose, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathConfirmPurpose, name, r, opts)
}

// silentNodeWait is how long a server waits for other nodes before it returns an incomplete report.
const silentNodeWait = 10 * time.Second

// Signatures asks every node which signatures it made with a key. Filters: wire.QueryVersion,
// QueryKID, QuerySince, QueryUntil. The report is complete only if Complete is set; Nodes
// says what is missing.
func (c *Client) Signatures(ctx context.Context, name string, opts ...Option) (*wire.SignatureReport, error) {
	opts = append([]Option{slowResponse(silentNodeWait)}, opts...)
	return one[wire.SignatureReport](ctx, c, wire.Path(wire.PathSignatureReport, name), opts)
}

// Revocations lists all revocations of key versions, newest first. Filter: wire.QueryKey.
func (c *Client) Revocations(ctx context.Context, opts ...Option) (wire.List[wire.KeyRevocation], error) {
	return list[wire.KeyRevocation](ctx, c, wire.PathRevocationReport, opts)
}

// Calendar counts the certificates that expire on each day and that somebody has to renew. It
// covers the next five weeks, or the time until wire.QueryExpires.
func (c *Client) Calendar(ctx context.Context, opts ...Option) (*wire.Calendar, error) {
	return one[wire.Calendar](ctx, c, wire.PathCalendar, opts)
}

// RotationReport lists the keys that need attention.
func (c *Client) RotationReport(ctx context.Context, opts ...Option) (*wire.RotationReport, error) {
	return one[wire.RotationReport](ctx, c, wire.PathRotationReport, opts)
}

// Dependents lists what depends on a key: its verifiers, its signers and the certificates
// that it has signed.
func (c *Client) Dependents(ctx context.Context, name string, opts ...Option) (wire.List[wire.DependentOf], error) {
	return list[wire.DependentOf](ctx, c, wire.Path(wire.PathDependents, name), opts)
}

// Renewals lists the roots, CAs, CRLs, tokens and owners' confirmations that are due within five weeks,
// or until wire.QueryExpires. For the certificates that CAs have issued, use Certificates.
func (c *Client) Renewals(ctx context.Context, opts ...Option) (wire.List[wire.DueRenewal], error) {
	return list[wire.DueRenewal](ctx, c, wire.PathRenewalReport, opts)
}
