package client

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// ImportCRL uploads one batch of the revocations that an imported CA made outside the cluster.
func (c *Client) ImportCRL(ctx context.Context, issuer string, batch wire.ImportCRL, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathImportCRL, issuer, batch, opts)
}

// CrossSign requests a cross-certificate for a root. Issuer returns it once a node has issued it.
func (c *Client) CrossSign(ctx context.Context, root string, r wire.CrossSign, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathCrossSign, root, r, opts)
}

// MoveIssuer gives an intermediate CA another parent, which then certifies its existing keys.
func (c *Client) MoveIssuer(ctx context.Context, issuer string, r wire.MoveIssuer, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathMoveIssuer, issuer, r, opts)
}

// CertificateStatusByIssuer is CertificateStatus for a certificate with any serial number, such
// as one that a CA issued before it was imported. It identifies an imported certificate by
// its fingerprint. Like OCSP, it identifies any other by issuer and serial number, and does not
// verify it. The status of a certificate that the cluster has no record of is revoked, on hold or
// unknown. If it is not revoked, and a different certificate was imported with its issuer name and
// serial number, the error has the code wire.CertificateNotFound.
func (c *Client) CertificateStatusByIssuer(ctx context.Context, cert *x509.Certificate, opts ...Option) (*CertificateStatus, error) {
	facts, err := lifecycle.ReadCertificate(cert.Raw)
	if err != nil {
		return nil, fmt.Errorf("parse certificate: %w", err)
	}
	// The fingerprint comes first, because two imported CAs can have used one name and serial number.
	serial, fingerprint := lifecycle.NewRawSerial(facts.Serial), sha256.Sum256(cert.Raw)
	if status, err := c.certificateStatus(ctx, wire.IssuedBySubject(fingerprint, serial), opts); err != nil || status.Issuer != "" {
		return status, err
	}
	status, err := c.certificateStatus(ctx, wire.IssuedBySubject(sha256.Sum256(facts.Issuer), serial), opts)
	if err == nil && status.Revocation == nil && status.FingerprintSHA256 != "" && status.FingerprintSHA256 != hex.EncodeToString(fingerprint[:]) {
		return nil, wire.Errorf(wire.CertificateNotFound, "%s has imported a different certificate with this issuer name and the serial number %s", status.Issuer, serial).
			WithHint("if another imported CA issued this one, run chancery cert import --issuer NAME")
	}
	return status, err
}
