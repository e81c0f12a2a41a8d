package authority

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"slices"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// CertificateSelection specifies certificates of one issuer, by serial number or in full.
type CertificateSelection struct {
	Issuer    string
	Serials   []lifecycle.Serial
	Presented []PresentedCertificate
}

// resolve splits a selection into rows, sorted by serial number, and untracked certificates.
// If needKey is set, a row without a public key does not count.
func (sel *CertificateSelection) resolve(v *state.View, needKey bool) (rows []*lifecycle.Certificate, untracked []PresentedCertificate, err error) {
	serials := slices.Clone(sel.Serials)
	for _, p := range sel.Presented {
		if string(p.Issuer) != sel.Issuer {
			return nil, nil, Refuse(state.CertificateNotFound, "specify the certificates of one issuer at a time", "issuer %s did not sign the certificate %q", sel.Issuer, p.name())
		}
		switch row, err := p.row(v); {
		case err != nil:
			return nil, nil, err
		case row != nil && (!needKey || len(row.SPKIHash) > 0):
			serials = append(serials, row.Serial)
		default:
			untracked = append(untracked, p)
		}
	}
	slices.SortFunc(serials, func(a, b lifecycle.Serial) int { return bytes.Compare(a[:], b[:]) })
	serials = slices.Compact(serials)
	if rows, err = v.CertificatesOf(serials); err != nil {
		return nil, nil, err
	}
	return rows, untracked, checkIssuer(sel.Issuer, serials, rows)
}

// CertRevocationSpec says why certificates are revoked.
type CertRevocationSpec struct {
	Reason       lifecycle.Reason
	InvalidityAt lifecycle.Instant
	Comment      string
	CA           bool // the caller means to revoke CA certificates
	Exact        bool // see RevokeOptions
}

// items returns the revocation of each row.
func (spec CertRevocationSpec) items(rows []*lifecycle.Certificate) (items []command.RevokeItem) {
	for _, row := range rows {
		items = append(items, command.RevokeItem{Serial: row.Serial, Reason: spec.Reason, InvalidityAt: spec.InvalidityAt, Comment: spec.Comment})
	}
	return items
}

// RevokeSelection revokes certificates whether or not the state has their rows. An untracked
// certificate has no known requester, so this always requires permission on the issuer.
func (s *Service) RevokeSelection(ctx context.Context, req Request, sel CertificateSelection, spec CertRevocationSpec) (Result, error) {
	var err error
	if spec.InvalidityAt, err = s.checkPastTime("invalidity_at", spec.InvalidityAt); err != nil {
		return Result{}, err
	}
	keys := keyRevoker{req: req}
	r, err := s.change(ctx, req.of("cert.revoke"), permission.CertRevoke, lifecycle.KeyID(sel.Issuer), func(v *state.View) (command.Body, []command.RowRef, error) {
		rows, untracked, err := sel.resolve(v, spec.Reason.IsCompromise())
		if err != nil {
			return nil, nil, err
		}
		c := &command.RevokeCertificates{Items: spec.items(rows), Keys: keys.plan(v, spec.reported(rows, untracked))}
		if err := prepareRevokeItems(v, req.Caller.Principal, c.Items, rows, RevokeOptions{CA: spec.CA, Exact: spec.Exact}); err != nil {
			return nil, nil, err
		}
		for _, p := range untracked {
			it, err := s.untrackedItem(p, spec)
			if err == nil && spec.Reason.IsCompromise() {
				it.Scope, err = untrackedScope(v, req.Caller.Principal, p, it.SPKIHash)
			}
			if err != nil {
				return nil, nil, err
			}
			c.Untracked = append(c.Untracked, withoutUnreportedKey(v, p, it))
		}
		return c, nil, nil
	})
	if !spec.Reason.IsCompromise() {
		return r, err
	}
	v := s.View()
	rows, untracked, errResolve := sel.resolve(v, true)
	switch {
	case err != nil && errResolve != nil:
		return r, err
	case err != nil:
		return r, keys.explainDenial(v, err, spec.reported(rows, untracked))
	case errResolve != nil:
		r.Warnings = []string{unknownKeysWarning(errResolve)}
	default:
		r.Warnings = keys.warnings(v, r, spec.reported(rows, untracked))
	}
	return r, nil
}

// keyHolderActor is the actor of RevokeByKeyHolder. It is not a valid principal name.
const keyHolderActor = "acme:key-holder"

// RevokeByKeyHolder revokes an untracked certificate for a sender that has proven possession of
// its private key. It needs no principal, because the certificate's requester is unknown.
func (s *Service) RevokeByKeyHolder(ctx context.Context, req Request, p PresentedCertificate, reason lifecycle.Reason) (Result, error) {
	it, err := s.untrackedItem(p, CertRevocationSpec{Reason: reason})
	if err != nil {
		return Result{}, err
	}
	if reason.IsCompromise() {
		it.Scope = lifecycle.ScopeCluster
	}
	it = withoutUnreportedKey(s.View(), p, it)
	req.Caller.Principal = keyHolderActor
	o, err := s.proposeAs(ctx, keyHolderActor, &command.RevokeCertificates{Untracked: []command.UntrackedItem{it}})
	s.recordOutcome(req, permission.CertRevokeOwn, p.Issuer, o, err)
	return Result{RequestID: req.RequestID, Outcome: o}, err
}

func (s *Service) untrackedItem(p PresentedCertificate, spec CertRevocationSpec) (command.UntrackedItem, error) {
	it := p.item(spec.Reason)
	it.InvalidityAt, it.Comment = spec.InvalidityAt, spec.Comment
	it.Series = spec.Reason == lifecycle.KeyCompromise && coversSeries(s.View(), spec.Reason, spec.Exact)
	expired := it.NotAfter != 0 && s.Now() > it.NotAfter
	isLogin := p.SSH != nil && p.SSH.CertType == ssh.UserCert
	if expired && !isLogin && spec.Reason.Dismisses(it.NotAfter, s.Now()) {
		expired = false // it may still be reported as late
	}
	switch {
	case p.SSH != nil && expired && !spec.Reason.IsCompromise():
		return it, Refuse(state.CertificateExpired, "", "the certificate expired at %s: it can only be revoked with --reason keyCompromise", it.NotAfter)
	case p.SSH != nil:
	case p.Cert.IsCA && !spec.CA && spec.Reason != lifecycle.CACompromise:
		return it, Refuse(state.Invalid, "chancery cert revoke --ca-cert", "%q is a CA certificate: revoking it invalidates every certificate below it", p.Cert.Subject)
	case expired && !lifecycle.SignsForLater(p.Cert.Raw):
		return it, Refuse(state.CertificateExpired, "", "the certificate %q expired at %s", cmp.Or(userinput.FormatName(p.Cert.Subject), string(p.ID.Serial)), it.NotAfter)
	}
	return it, nil
}

// withoutUnreportedKey omits the public key from a compromise that concerns only the certificate's issuer.
// Apply would block that key, because it cannot tell whether an untracked certificate is a CA's.
func withoutUnreportedKey(v *state.View, p PresentedCertificate, it command.UntrackedItem) command.UntrackedItem {
	aboutIssuer := p.SSH == nil && it.Reason.IsCompromise() && !state.ReportsKey(it.Reason, p.isCA())
	if aboutIssuer && v.Cluster().Format >= command.Format10 {
		it.SPKIHash = nil
	}
	return it
}

// untrackedScope is compromiseScope for an operator of an untracked certificate's issuer. The
// report reaches other issuers only if the cluster verified a CSR for the public key.
func untrackedScope(v *state.View, principal string, p PresentedCertificate, keyHash []byte) (lifecycle.CompromiseScope, error) {
	switch {
	case access.Decide(v.Principal(principal), permission.CertRevoke, "*").Allowed:
		return lifecycle.ScopeCluster, nil
	case p.SSH != nil, p.Cert.IsCA, slices.Contains(p.Cert.ExtKeyUsage, x509.ExtKeyUsageOCSPSigning), !publish.SignsOnlyInCluster(v.VersionByKID(p.ID.KID)):
		return lifecycle.ScopeIssuer, nil
	}
	// A CSR can be copied, and without the row nothing kept a second requester from using the key.
	for other, err := range v.AllCertificates(state.CertQuery{SPKIHash: keyHash}) {
		if err != nil || other.Issuer != p.Issuer {
			return lifecycle.ScopeIssuer, err
		}
	}
	return lifecycle.ScopeCluster, nil
}

// ReleaseSelection ends the hold of certificates whether or not the state has their rows.
func (s *Service) ReleaseSelection(ctx context.Context, req Request, sel CertificateSelection, comment string) (Result, error) {
	return s.change(ctx, req, permission.CertRelease, lifecycle.KeyID(sel.Issuer), func(v *state.View) (command.Body, []command.RowRef, error) {
		rows, untracked, err := sel.resolve(v, false)
		if err != nil {
			return nil, nil, err
		}
		c := &command.ReleaseCertificates{Comment: comment}
		for _, row := range rows {
			if err := checkReleasable(v, row.IssuerKID, row.Revocation); err != nil {
				return nil, nil, err
			}
			c.Serials = append(c.Serials, row.Serial)
		}
		for _, p := range untracked {
			hold, err := v.RevocationByID(p.ID)
			if err := cmp.Or(err, checkReleasable(v, p.ID.KID, hold)); err != nil {
				return nil, nil, err
			}
			c.Untracked = append(c.Untracked, p.ID)
		}
		return c, nil, nil
	})
}

// checkReleasable refuses to end a hold that is on the last CRL of a lost CA key. The certificate's
// status would be good, while verifiers keep rejecting it.
func checkReleasable(v *state.View, kid string, hold *lifecycle.CertRevocation) error {
	ca, crl := v.CACertByKID(kid), v.CRLState(kid, 0)
	if ca == nil || crl == nil || hold == nil {
		return nil
	}
	listed := hold.Reason == lifecycle.CertificateHold && hold.ListedIndex() <= crl.AtIndex
	if !listed || len(health.Cluster{View: v}.CAHolders(ca).Remaining()) > 0 {
		return nil
	}
	return Refuse(state.Invalid, "chancery issuer show "+string(ca.Issuer),
		"no node has the key of CA %q, so its CRL keeps listing the hold: restore that key first, or issue a new certificate", ca.Subject)
}

// DescribeRevoked is Service.DescribeRevoked for a presented certificate.
func (p PresentedCertificate) DescribeRevoked(v *state.View) (RevokedCertificate, error) {
	w := RevokedCertificate{Certificate: &lifecycle.Certificate{Issuer: p.Issuer, Subject: p.name()}, IssuerSubject: string(p.Issuer)}
	if ca := v.CACertByKID(p.ID.KID); ca != nil {
		w.IssuerSubject = ca.Subject
	}
	r, err := v.Untracked(p.ID)
	if err == nil && p.isCA() {
		key := sha256.Sum256(p.Cert.RawSubjectPublicKeyInfo)
		if w.CAWarning, err = remainingCAWarning(v, key[:]); err != nil {
			return w, err
		}
	}
	if r == nil || r.SPKIHash == nil || !r.Reason.IsCompromise() {
		return w, err
	}
	w.SPKIHash, w.Revocation = r.SPKIHash, &r.CertRevocation
	err = w.sameKey(v)
	return w, err
}
