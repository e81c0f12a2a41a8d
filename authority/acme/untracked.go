package acme

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/base64"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// revokeUntracked revokes a certificate that the state does not store. Its ordering account is
// unknown, so the sender must hold its key or be bound to an operator of the issuer.
func (d *Service) revokeUntracked(ctx context.Context, s *sender, issuer string, cert *x509.Certificate, reason lifecycle.Reason) error {
	p, err := authority.IdentifyCertificate(d.Ledger.View(), cert)
	if err != nil && authority.CodeOf(err) == "" {
		return err
	}
	if err != nil || string(p.Issuer) != issuer {
		return refuse(NotFound, "issuer %s has no such certificate", issuer)
	}
	old, err := p.Revocation(d.Ledger.View())
	if err != nil {
		return err
	}
	revoked := old != nil && old.Reason != lifecycle.CertificateHold
	if revoked && !old.EscalatedBy(reason, lifecycle.ScopeCluster) && !d.Ledger.View().AddsUntrackedKeyReport(old, reason) {
		return refuse(AlreadyRevoked, "the certificate was revoked at %s (%s)", old.At, old.Reason)
	}
	req, err := change(ctx, authority.Caller{Remote: s.remote}, s.payload)
	if err != nil {
		return err
	}
	var r authority.Result
	switch {
	case s.holdsKey(cert):
		r, err = d.Authority.RevokeByKeyHolder(ctx, req, p, reason)
	case s.account != nil && !s.account.Account.Unbound && access.Decide(d.Ledger.View().Principal(s.account.Principal), permission.CertRevoke, p.Issuer).Allowed:
		req.Caller = s.caller()
		sel := authority.CertificateSelection{Issuer: issuer, Presented: []authority.PresentedCertificate{p}}
		r, err = d.Authority.RevokeSelection(ctx, req, sel, authority.CertRevocationSpec{Reason: reason})
	default:
		return refuse(Unauthorized, "the cluster has no record of who ordered this certificate: sign with the certificate's private key, or ask an operator of %s to revoke it", issuer)
	}
	if authority.CodeOf(err) == state.CertificateRevoked {
		return refuse(AlreadyRevoked, "%v", err)
	}
	if err == nil {
		d.awaitFence(ctx, r)
	}
	return err
}

// mayBeUntracked reports whether an RFC 9773 certificate ID refers to a CA of the issuer that may
// have signed certificates without a row.
func mayBeUntracked(v *state.View, issuer lifecycle.KeyID, id string) bool {
	if v.Cluster().Recovery != nil {
		return true // the CA itself may be lost
	}
	encoded, _, _ := strings.Cut(id, ".")
	keyID, err := base64.RawURLEncoding.DecodeString(encoded)
	return err == nil && slices.ContainsFunc(v.CACerts(issuer), func(ca *lifecycle.CACert) bool {
		cert, err := pki.ParseCA(ca.DER)
		return err == nil && v.Issuer(issuer).IsImported(ca.Version) && bytes.Equal(cert.SubjectKeyId, keyID)
	})
}
