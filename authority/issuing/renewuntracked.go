package issuing

import (
	"context"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	noRecord    = "the cluster has no record of this certificate"
	needsCaller = ", so renewing it requires a caller who may request its names"

	// UntrackedRenewalRule explains why a certificate's key alone cannot renew it.
	UntrackedRenewalRule = noRecord + needsCaller
)

// untrackedReason returns why the cluster knows neither the profile nor the requester of a certificate.
func untrackedReason(v *state.View, p authority.PresentedCertificate) string {
	// After a failed read, the caller still gets the refusal that this text explains.
	if imported, err := v.ImportedCertificate(p.ID); err == nil && imported != nil {
		return "this certificate was imported and has no profile"
	}
	return noRecord
}

// UntrackedRule is UntrackedRenewalRule for a certificate that may have been imported.
func UntrackedRule(v *state.View, p authority.PresentedCertificate) string {
	return untrackedReason(v, p) + needsCaller
}

// UntrackedRenewal is a Renewal of a certificate without a row. Its requester is unknown and may
// have been revoked, so the request is authorized like a new order by Caller.
type UntrackedRenewal struct {
	Renewal
	Old     authority.PresentedCertificate
	Caller  authority.Caller
	Profile string // "" = the only one that fits
}

// RenewUntracked issues a certificate with the issuer and names of an untracked one.
func (s *Service) RenewUntracked(ctx context.Context, r UntrackedRenewal) (*Issued, error) {
	v := s.Ledger.View()
	if err := r.check(v, s.now()); err != nil {
		return nil, err
	}
	if err := r.checkDiscardedKey(v, r.Caller.Principal, r.Old.Cert); err != nil {
		return nil, err
	}
	csr, err := pki.ParseCSR(r.CSR)
	if err != nil {
		return nil, authority.Refuse(state.Invalid, "", "%v", err)
	}
	req := csr.Renewing(r.Old.Cert, false) // an imported CA may have used attributes that no profile has
	names := req.Names
	if r.Profile == "" {
		if r.Profile, err = r.findProfile(v, names); err != nil {
			return nil, err
		}
	}
	if p := v.Profile(r.Profile); p != nil && p.CA != nil { // Issue cannot tell that this order is a renewal
		return nil, caProfileDenied(p.Name)
	}
	lifetime, err := untrackedLifetime(v, r.Old.ID.KID, r.Old.Cert)
	if err != nil {
		return nil, err
	}
	is, err := s.Issue(ctx, Order{Caller: r.Caller, RequestID: r.RequestID, ReceivedAt: r.ReceivedAt, Issuer: string(r.Old.Issuer),
		Profile: r.Profile, CSR: r.CSR, Parsed: req, Names: names, OnlyNames: true, TTL: r.TTL, lifetime: lifetime})
	return is.withWarnings(csr), err
}

func (r *UntrackedRenewal) check(v *state.View, now lifecycle.Instant) error {
	cert := r.Old.Cert
	if cert == nil || cert.IsCA {
		return authority.Refuse(state.Invalid, "", "CA and SSH certificates cannot be renewed")
	}
	if err := r.verify(cert, now); err != nil {
		return err
	}
	if p := v.Principal(r.Caller.Principal); p == nil || !p.SignsWith(r.Old.Issuer) {
		return &authority.Denied{Why: UntrackedRule(v, r.Old) + ": " + r.Caller.Principal + " may not sign with " + string(r.Old.Issuer)}
	}
	revocation, err := r.Old.Revocation(v)
	switch notAfter := lifecycle.Instant(cert.NotAfter.UnixMilli()); {
	case revocation != nil:
		return authority.Refuse(state.CertificateRevoked, "chancery cert issue", "the certificate was revoked at %s (%s)", revocation.At, revocation.Reason)
	case now > notAfter:
		return authority.Refuse(state.CertificateExpired, "chancery cert issue", "the certificate expired at %s", notAfter)
	}
	return err
}

// findProfile returns the profile that has the old certificate's usages and allows the caller its
// names. A certificate does not contain the name of its profile.
func (r *UntrackedRenewal) findProfile(v *state.View, names pki.Names) (string, error) {
	candidates := pki.Builtins()
	for _, p := range v.Profiles() {
		candidates = append(candidates, p.Name)
	}
	slices.Sort(candidates)
	caller := authority.Requester(v, r.Old.Issuer, r.Caller)
	candidates = slices.DeleteFunc(slices.Compact(candidates), func(name string) bool {
		p, err := Profile(v, name)
		return err != nil || !p.HasUsagesOf(r.Old.Cert) || p.Allows(caller, names) != nil
	})
	const hint = "select a profile with chancery cert renew --profile; to see them: chancery profile list"
	switch len(candidates) {
	case 0:
		return "", authority.Refuse(state.CertificateRefused, hint, "%s: no profile with the same key usages allows %s those names", UntrackedRule(v, r.Old), caller.Name)
	case 1:
		return candidates[0], nil
	}
	return "", authority.Refuse(state.Invalid, hint, "%s, and several profiles fit: %s", untrackedReason(v, r.Old), strings.Join(candidates, ", "))
}
