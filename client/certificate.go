package client

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"slices"

	"github.com/chancery-project/chancery/transport/wire"
)

// IssueCertificate asks for a certificate. If the node cannot sign, it asks another one. A
// repetition with the same request id returns the same certificate.
func (c *Client) IssueCertificate(ctx context.Context, issuer string, r wire.IssueCertificate, opts ...Option) (*wire.IssuedCertificate, error) {
	path := wire.Path(wire.PathIssueCertificate, issuer)
	return issue[wire.IssuedCertificate](ctx, c, path, path, r, opts)
}

// RenewCertificate asks for the successor of a certificate. The proof by the certificate's
// own key replaces any other credential.
func (c *Client) RenewCertificate(ctx context.Context, serial string, r wire.RenewCertificate, opts ...Option) (*wire.IssuedCertificate, error) {
	return issue[wire.IssuedCertificate](ctx, c, wire.Path(wire.PathRenewCertificate, serial), wire.PathRenewCertificate, r, opts)
}

// Certificates finds certificates. Queries: wire.QueryIssuer, QueryName, QueryActor,
// QueryNode, QueryProfile, QueryState, QueryExpires; or QuerySerials alone, which omits
// unknown serial numbers. To select certificates for a revocation, use the state
// wire.CertificateUnrevoked: wire.Good omits those whose chain fails, perhaps only for a while.
func (c *Client) Certificates(ctx context.Context, opts ...Option) (wire.List[wire.Certificate], error) {
	page, err := list[wire.Certificate](ctx, c, wire.PathCertificates, append([]Option{declareFormat}, opts...))
	state := newCall(http.MethodGet, wire.PathCertificates, opts).query.Get(wire.QueryState)
	if state != wire.CertificateUnrevoked || wire.CodeOf(err) != wire.Invalid {
		return page, err
	}
	// During a rolling upgrade, a node may not know that state. Every node selects the same
	// certificates for wire.Good if the request declares no format.
	return list[wire.Certificate](ctx, c, wire.PathCertificates, append(slices.Clip(opts), Query(wire.QueryState, wire.Good)))
}

// Certificate returns one certificate. The serial number can have any usual spelling.
func (c *Client) Certificate(ctx context.Context, serial string, opts ...Option) (*wire.Certificate, error) {
	return one[wire.Certificate](ctx, c, wire.Path(wire.PathCertificate, serial), opts)
}

// RevokeCertificates revokes certificates of one issuer.
func (c *Client) RevokeCertificates(ctx context.Context, r wire.RevokeCertificates, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathRevokeCertificates, "", r, opts)
}

// ReleaseCertificates ends the hold of certificates of one issuer.
func (c *Client) ReleaseCertificates(ctx context.Context, r wire.ReleaseCertificates, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathReleaseCertificates, "", r, opts)
}

// CertificateStatus is a status answer about a certificate that was verified like a Status.
type CertificateStatus struct {
	wire.CertificateClaims
	JWS string `json:"jws"`
}

// Good reports whether the certificate may be trusted. It is false for every other status.
// That includes wire.Unverifiable, for which Deadline has the cause.
func (s *CertificateStatus) Good() bool {
	return s != nil && s.Deadline.Status(s.Status) == wire.Good
}

// CertificateStatus asks the public listeners whether a certificate may be trusted now. It
// fails closed, like KeyStatus. The serial number is 40 lower-case hex digits. Anyone can copy a
// serial number, so call CertificateStatusByIssuer if you have the certificate.
func (c *Client) CertificateStatus(ctx context.Context, serial string, opts ...Option) (*CertificateStatus, error) {
	return c.certificateStatus(ctx, wire.CertificateSubject(serial), opts)
}

func (c *Client) certificateStatus(ctx context.Context, subject string, opts []Option) (*CertificateStatus, error) {
	claims, jws, err := standing(ctx, c, "/status/"+subject, subject, opts, VerifyCertificateStatus,
		func(s *wire.CertificateClaims) (string, wire.Position) { return s.Status, s.Position })
	if err != nil {
		return nil, err
	}
	return &CertificateStatus{*claims, jws}, nil
}

// VerifyCertificateStatus is VerifyStatus for an answer about a certificate. The Subject
// is wire.CertificateSubject or wire.IssuedBySubject.
func VerifyCertificateStatus(jws string, e Expect) (*wire.CertificateClaims, error) {
	claims := new(wire.CertificateClaims)
	if err := e.verify(jws, wire.TypCertificate, maxStatement, claims, &claims.Statement); err != nil {
		return nil, fmt.Errorf("verify a status answer: %w", err)
	}
	if err := claimed(claims.Status, &claims.Statement, wire.Good, wire.Unknown, wire.CertificateOnHold, wire.CertificateEnded); err != nil {
		return nil, err
	}
	if claims.Serial != path.Base(e.Subject) {
		return nil, fmt.Errorf("verify a status answer: %w: it names serial %.50q", ErrOtherQuestion, claims.Serial)
	}
	claims.Status = claims.Deadline.Status(claims.Status)
	return claims, nil
}
