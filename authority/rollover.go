package authority

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/internal/limitchange"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// CrossSignRoot has one root certify another, so that verifiers that trust only the signer
// accept the certificates below name.
func (s *Service) CrossSignRoot(ctx context.Context, req Request, name, by string) (Result, error) {
	var warnings []string
	r, err := s.changeIssuer(ctx, req, name, func(v *state.View) (command.Body, []command.RowRef, error) {
		root, err := FindIssuer(v, name)
		if err != nil {
			return nil, nil, err
		}
		signer, have, err := s.activeCA(v, req.Caller, by)
		if err != nil {
			return nil, nil, err
		}
		c := &command.CrossSignRoot{Issuer: root.Name, By: lifecycle.KeyID(by)}
		if root.Kind != lifecycle.RootIssuer || name == by {
			return c, nil, nil // Apply rejects it
		}
		if err := checkDistinctSubject(v, root.Name, signer, s.Now()); err != nil {
			return nil, nil, err
		}
		if err := checkUnpinned(v, root.Name, s.Now()); err != nil {
			return nil, nil, err
		}
		below, remedy := max(min(root.PathLen, 1), depthBelow(v, root.Name, s.Now(), lifecycle.MaxPathLen)), ""
		for _, is := range v.Issuers() {
			if is.Parent == root.Name && is.PathLen+1 > below {
				below, remedy = is.PathLen+1, "; "+lowerPathLenHint(is.Name, 0)
			}
		}
		if have <= below {
			return nil, nil, Refuse(state.Invalid, fmt.Sprintf("create the new root with --path-len %d, then run chancery issuer cross-sign OLD --by NEW%s", below+1, remedy),
				"%s has path length %d, but chains through %s need %d", by, have, name, below+1)
		}
		warnings = unlinkedWarnings(v, root.Name, s.Now())
		return c, nil, nil
	}, func(review limitchange.Review) []string {
		return review.CrossSign(ctx, lifecycle.KeyID(name), lifecycle.KeyID(by))
	})
	r.Warnings = append(warnings, r.Warnings...)
	return r, err
}

// checkDistinctSubject refuses to have signer certify a namesake, whose certificate would look self-signed.
func checkDistinctSubject(v *state.View, issuer lifecycle.KeyID, signer *lifecycle.CACert, now lifecycle.Instant) error {
	for _, ca := range v.CACerts(issuer) {
		if v.CATrusted(ca, now) && bytes.Equal(subjectOf(ca), subjectOf(signer)) {
			return Refuse(state.Invalid, "create the new root with another --cn", "%s cannot certify %s, because they have the same subject", signer.Issuer, issuer)
		}
	}
	return nil
}

func lowerPathLenHint(issuer lifecycle.KeyID, pathLen int) string {
	return fmt.Sprintf("if %s needs no longer chains: chancery issuer set %[1]s --path-len %d", issuer, pathLen)
}

// certifiedBy returns the trusted CA certificates that an issuer has signed for other issuers, directly or
// through outside CAs.
func certifiedBy(v *state.View, issuer lifecycle.KeyID, now lifecycle.Instant) []*lifecycle.CACert {
	return slices.DeleteFunc(slices.Clone(v.CACerts("")), func(ca *lifecycle.CACert) bool {
		parent := v.CurrentLink(ca).Signer
		return parent == nil || parent.Issuer != issuer || ca.Issuer == issuer || !v.CATrusted(ca, now)
	})
}

// depthBelow returns how many CA certificates follow an issuer's in its longest chain, up to limit.
func depthBelow(v *state.View, issuer lifecycle.KeyID, now lifecycle.Instant, limit int) (depth int) {
	for _, ca := range certifiedBy(v, issuer, now) {
		if limit > 0 {
			depth = max(depth, len(v.CurrentLink(ca).Certs)+depthBelow(v, ca.Issuer, now, limit-1))
		}
	}
	return depth
}

// checkUnpinned refuses to give an issuer another certificate while a CA below it is valid only with
// the current one.
func checkUnpinned(v *state.View, issuer lifecycle.KeyID, now lifecycle.Instant) error {
	for _, ca := range certifiedBy(v, issuer, now) {
		link := v.CurrentLink(ca)
		cert, err := pki.ParseCA(link.Top().DER)
		if err != nil {
			return err
		}
		if pki.PinsIssuer(cert) && link.Parent() == nil {
			return Refuse(state.Invalid, fmt.Sprintf("reissue that certificate with chancery cert sign, then run chancery issuer import %s with the new chain", ca.Issuer),
				"%s", pinned("an outside CA above "+ca.Issuer, issuer))
		}
		if pki.PinsIssuer(cert) {
			return Refuse(state.Invalid, reissueHint(v, ca, issuer, now), "%s", pinned(ca.Issuer, issuer))
		}
	}
	return nil
}

func pinned(child, parent lifecycle.KeyID) string {
	return fmt.Sprintf("the CA certificate of %s refers to that of %s by serial number (authorityKeyIdentifier), so OpenSSL rejects its chain with any other certificate of %[2]s", child, parent)
}

// reissueHint returns how a CA gets a certificate that refers only to its parent's key.
func reissueHint(v *state.View, ca *lifecycle.CACert, parent lifecycle.KeyID, now lifecycle.Instant) string {
	is := v.Issuer(ca.Issuer)
	if is.Kind != lifecycle.ExternalIssuer {
		return fmt.Sprintf("wait until %s has reissued it: chancery issuer show %s", is.Parent, is.Name)
	}
	move := fmt.Sprintf("chancery issuer move %s --parent %s", is.Name, parent)
	if depth := depthBelow(v, is.Name, now, lifecycle.MaxPathLen); depth < is.PathLen {
		move = fmt.Sprintf("chancery issuer set %s --path-len %d && %s", is.Name, depth, move)
	}
	return "reissue it first: " + move
}

// pinWarnings is checkUnpinned for a CA certificate that is imported after its parent got another
// certificate.
func pinWarnings(v *state.View, issuer lifecycle.KeyID, cert *x509.Certificate) []string {
	parent, _ := signingCA(v, cert) // the plan has reported the error
	if parent == nil || parent.Issuer == issuer || !pki.PinsIssuer(cert) {
		return nil
	}
	if links, err := v.CALinks(parent); err == nil && len(links) == 1 && !parent.AwaitsCrossCertificate() {
		return nil
	}
	return []string{fmt.Sprintf("%s, which has one. Reissue it: chancery issuer move %s --parent %s", pinned(issuer, parent.Issuer), issuer, parent.Issuer)}
}

// unlinkedWarnings reports the issuers whose chain leads to root through a CA outside the cluster.
// The state links those from format 7 on.
func unlinkedWarnings(v *state.View, root lifecycle.KeyID, now lifecycle.Instant) (warnings []string) {
	for _, ca := range v.CACerts("") {
		link := v.CurrentLink(ca)
		if link.Signer != nil || link.SelfSigned() || !v.CATrusted(ca, now) {
			continue
		}
		top := link.Top().DER
		if slices.ContainsFunc(v.CACerts(root), func(r *lifecycle.CACert) bool { return bytes.Equal(r.DER, top) }) {
			warnings = append(warnings, fmt.Sprintf("the chains of %s will not include the cross-certificate, because its parent CA is outside the cluster: import that CA", ca.Issuer))
		}
	}
	return slices.Compact(warnings)
}

// MoveIssuer has another parent certify an intermediate's keys. Their subjects stay the same,
// so existing certificates, CRLs and OCSP responses are valid under both parents.
func (s *Service) MoveIssuer(ctx context.Context, req Request, name, parent string) (Result, error) {
	var warnings []string
	r, err := s.changeIssuer(ctx, req, name, func(v *state.View) (command.Body, []command.RowRef, error) {
		is, err := FindIssuer(v, name)
		if err != nil {
			return nil, nil, err
		}
		ca, pathLen, err := s.activeCA(v, req.Caller, parent)
		if err != nil {
			return nil, nil, err
		}
		if pathLen <= is.PathLen {
			next := "chancery issuer show " + parent
			if pathLen > 0 {
				next = lowerPathLenHint(is.Name, pathLen-1)
			}
			return nil, nil, Refuse(state.Invalid, next, "%s has path length %d, but %s needs %d", parent, pathLen, name, is.PathLen+1)
		}
		if err := refuseLimits(limitchange.CheckMove(calimits.Graph{View: v, Now: s.Now()}, is, ca.Issuer)); err != nil {
			return nil, nil, err
		}
		if is.Kind != lifecycle.RootIssuer && !v.MoveChangesNothing(is, ca.Issuer, s.Now()) {
			if err := checkUnpinned(v, is.Name, s.Now()); err != nil {
				return nil, nil, err
			}
		}
		warnings = moveWarnings(v, is, ca, s.Now())
		return &command.MoveIssuer{Issuer: is.Name, Parent: ca.Issuer}, []command.RowRef{state.RefIssuer(is)}, nil
	}, func(review limitchange.Review) []string {
		return review.Move(ctx, lifecycle.KeyID(name), lifecycle.KeyID(parent))
	})
	r.Warnings = append(warnings, r.Warnings...)
	return r, err
}

// moveWarnings describes what verifiers need after an issuer has moved to parent.
func moveWarnings(v *state.View, is *lifecycle.Issuer, parent *lifecycle.CACert, now lifecycle.Instant) (warnings []string) {
	former := is.Parent
	if is.Kind == lifecycle.ExternalIssuer {
		for _, ca := range v.CACerts(is.Name) {
			if signer := v.CurrentLink(ca).Parent(); signer != nil {
				former = signer.Issuer
			}
		}
	}
	if former != parent.Issuer && (parent.CrossSigner != former || v.CrossCertificateToDeliver(parent, now) == nil) {
		warnings = append(warnings, fmt.Sprintf("new and renewed certificates chain to %s: verifiers that trust only %s reject them", parent.Issuer, former))
	}
	if earlier := v.EarlierRootVersion(is, now); former == parent.Issuer && earlier != 0 {
		warnings = append(warnings, fmt.Sprintf("new and renewed certificates chain to version %d of %s: verifiers that trust only version %d reject them", parent.Version, former, earlier))
	}
	if is.Kind == lifecycle.ExternalIssuer && is.Imported != nil {
		warnings = append(warnings, fmt.Sprintf("certificates from before the import of %s may verify only with its old CA certificate: keep their chains until you renew them", is.Name))
	}
	return warnings
}

// activeCA returns a CA certificate with which the caller may have an issuer certify another,
// and its path length. Verifiers enforce the certificate's, which issuer set does not change.
func (s *Service) activeCA(v *state.View, caller Caller, name string) (*lifecycle.CACert, int, error) {
	if err := authorizeCertifier(v.Principal(caller.Principal), lifecycle.KeyID(name)); err != nil {
		return nil, 0, err
	}
	is, err := FindIssuer(v, name)
	if err != nil {
		return nil, 0, err
	}
	for _, ca := range v.CACerts(is.Name) {
		if ca.Version != v.Key(is.Name).Active || !v.CATrusted(ca, s.Now()) || !v.HasUnrevokedSigner(ca) {
			continue
		}
		cert, err := pki.ParseCA(ca.DER)
		if err != nil {
			return nil, 0, err
		}
		return ca, min(is.PathLen, pki.PathLen(cert)), nil
	}
	return nil, 0, Refuse(state.NoCACertificate, "chancery issuer show "+name, "no node can issue with %s", name)
}
