package client

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"slices"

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
// as one that a CA issued before it was imported. It identifies a stored or imported certificate by
// its fingerprint. Like OCSP, it identifies any other by issuer and serial number, and does not
// verify it. The status of a certificate that the cluster has no record of is revoked, on hold or
// unknown. If it is not revoked, and a different certificate was imported with its issuer name and
// serial number, the error has the code wire.CertificateNotFound.
func (c *Client) CertificateStatusByIssuer(ctx context.Context, cert *x509.Certificate, opts ...Option) (*CertificateStatus, error) {
	facts, err := lifecycle.ReadCertificate(cert.Raw) // callers may have set no other field
	if err != nil {
		return nil, fmt.Errorf("parse certificate: %w", err)
	}
	exact, err := c.statusByHash(ctx, cert, cert.Raw, opts)
	if err != nil || exact.Issuer != "" {
		return exact, err
	}
	status, err := c.statusByHash(ctx, cert, facts.Issuer, opts)
	if err != nil {
		return nil, err
	}
	nameMayBeShared := status.Issuer == "" || status.isAboutOther(cert)
	if keyID := facts.AuthorityKeyID(); nameMayBeShared && len(keyID) > 0 {
		byKeyID, err := c.statusByHash(ctx, cert, slices.Concat(facts.Issuer, keyID), opts)
		if err != nil {
			return nil, err
		}
		if byKeyID.Issuer != "" {
			status = byKeyID
		}
	}
	if status.Revocation != nil || !status.isAboutOther(cert) {
		return status, nil
	}
	if _, isOwn := lifecycle.SerialOf(facts.Serial); isOwn {
		return exact, nil // unknown: it copies a serial number that the cluster chose
	}
	return nil, wire.Errorf(wire.CertificateNotFound, "%s has imported a different certificate with this issuer name and the serial number %s", status.Issuer, status.Serial).
		WithHint("if another imported CA issued this one, run chancery cert import --issuer NAME")
}

// CertificateStatusInChain reports whether one link of a chain is revoked. The caller must have
// verified that signer signed cert, and must check the other links too. If the chain ends with cert,
// signer is nil, and only a stored or imported certificate is found.
//
// The status is revoked or on hold if signer's key has revoked the serial number, or is distrusted.
// That includes an external CA whose CRL was imported. Unknown means that the cluster has no such
// revocation. It does not mean that the cluster issued cert: for that, call CertificateStatusByIssuer.
func (c *Client) CertificateStatusInChain(ctx context.Context, cert, signer *x509.Certificate, opts ...Option) (*CertificateStatus, error) {
	if signer == nil {
		return c.statusByHash(ctx, cert, cert.Raw, opts)
	}
	// A fingerprint would miss a revoked certificate whose ECDSA signature was re-encoded.
	return c.statusByHash(ctx, cert, signer.RawSubjectPublicKeyInfo, opts)
}

// statusByHash requests the status of cert by its serial number and the hash of id. See wire.IssuedBySubject.
func (c *Client) statusByHash(ctx context.Context, cert *x509.Certificate, id []byte, opts []Option) (*CertificateStatus, error) {
	facts, err := lifecycle.ReadCertificate(cert.Raw)
	if err != nil {
		return nil, fmt.Errorf("parse certificate: %w", err)
	}
	return c.certificateStatus(ctx, wire.IssuedBySubject(sha256.Sum256(id), lifecycle.NewRawSerial(facts.Serial)), opts)
}

// isAboutOther reports whether s has the fingerprint of another certificate than cert.
func (s *CertificateStatus) isAboutOther(cert *x509.Certificate) bool {
	sum := sha256.Sum256(cert.Raw)
	return s.FingerprintSHA256 != "" && s.FingerprintSHA256 != hex.EncodeToString(sum[:])
}
