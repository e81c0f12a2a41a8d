package authority

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// RevokeCertificates revokes certificates of one issuer, each with its series of renewals. Operators of
// the issuer may do it, and a caller who requested all of the certificates. It refuses CA certificates.
func (s *Service) RevokeCertificates(ctx context.Context, req Request, issuer string, items []command.RevokeItem) (Result, error) {
	return s.RevokeCertificatesWith(ctx, req, issuer, items, RevokeOptions{})
}

// RevokeOptions change what a revocation covers.
type RevokeOptions struct {
	CA    bool // the caller means to revoke CA certificates
	Exact bool // the other certificates in each series of renewals stay valid
}

// RevokeCertificatesWith is RevokeCertificates with options.
func (s *Service) RevokeCertificatesWith(ctx context.Context, req Request, issuer string, items []command.RevokeItem, opts RevokeOptions) (Result, error) {
	slices.SortFunc(items, func(a, b command.RevokeItem) int { return bytes.Compare(a.Serial[:], b.Serial[:]) })
	serials := make([]lifecycle.Serial, len(items))
	for i := range items {
		var err error
		if items[i].InvalidityAt, err = s.checkPastTime("invalidity_at", items[i].InvalidityAt); err != nil {
			return Result{}, err
		}
		serials[i] = items[i].Serial
	}
	found, err := s.View().CertificatesOf(serials)
	if err != nil {
		return Result{}, fmt.Errorf("look for certificates: %w", err)
	}
	verb := permission.CertRevoke
	if requestedAll(req.Caller.Owner(), found) {
		verb = permission.CertRevokeOwn
	}
	keys := keyRevoker{req: req}
	r, err := s.change(ctx, req.of("cert.revoke"), verb, lifecycle.KeyID(issuer), func(v *state.View) (command.Body, []command.RowRef, error) {
		if err := checkIssuer(issuer, serials, found); err != nil {
			return nil, nil, err
		}
		c := &command.RevokeCertificates{Items: items, Keys: keys.plan(v, reportedRows(items, found))}
		return c, nil, prepareRevokeItems(v, req.Caller.Principal, items, found, opts)
	})
	if err != nil {
		return r, keys.explainDenial(s.View(), err, reportedRows(items, found))
	}
	r.Warnings = keys.warnings(s.View(), r, reportedRows(items, found))
	return r, nil
}

// coversSeries reports whether a revocation extends to the certificate's series of renewals.
func coversSeries(v *state.View, reason lifecycle.Reason, exact bool) bool {
	return !exact && reason != lifecycle.Superseded && v.Cluster().Format >= command.Format10
}

// prepareRevokeItems rejects CA certificates unless opts allows them, and sets how far each item reaches.
func prepareRevokeItems(v *state.View, principal string, items []command.RevokeItem, rows []*lifecycle.Certificate, opts RevokeOptions) (err error) {
	if err := checkNoCACerts(items, rows); err != nil && !opts.CA {
		return err
	}
	for i := 0; err == nil && i < len(items); i++ {
		items[i].Series = coversSeries(v, items[i].Reason, opts.Exact)
		if items[i].Reason.IsCompromise() {
			items[i].Scope, err = compromiseScope(v, principal, rows[i])
		}
	}
	return err
}

func idOf(c *lifecycle.Certificate) lifecycle.UntrackedID {
	return lifecycle.UntrackedID{KID: c.IssuerKID, Serial: lifecycle.NewRawSerial(c.Serial[:])}
}

// ReleaseCertificates removes certificates of one issuer that are on hold from its CRLs.
func (s *Service) ReleaseCertificates(ctx context.Context, req Request, issuer string, serials []lifecycle.Serial, comment string) (Result, error) {
	return s.ReleaseSelection(ctx, req, CertificateSelection{Issuer: issuer, Serials: serials}, comment)
}

// checkIssuer refuses certificates of another issuer, because the right to revoke is one
// issuer's. The issuer of a serial never changes, so the state may be old.
func checkIssuer(issuer string, serials []lifecycle.Serial, found []*lifecycle.Certificate) error {
	for i, c := range found {
		if c == nil || string(c.Issuer) != issuer {
			return Refuse(state.CertificateNotFound, "chancery cert list --issuer "+issuer, "issuer %s has no certificate with serial %s", issuer, serials[i])
		}
	}
	return nil
}

// requestedAll reports whether the caller requested all of the certificates. A consumer does not request
// its test certificates.
func requestedAll(caller lifecycle.Owner, certs []*lifecycle.Certificate) bool {
	for _, c := range certs {
		if c == nil || c.Test || !c.Owner().Same(caller) {
			return false
		}
	}
	return len(certs) > 0
}

// checkNoCACerts refuses CA certificates that are revoked like any other, because all
// certificates below them become invalid. The reason cACompromise shows that the caller
// means a CA certificate.
func checkNoCACerts(items []command.RevokeItem, found []*lifecycle.Certificate) error {
	for i, c := range found {
		if c == nil || c.Profile != lifecycle.ProfileCA && !c.CA || items[i].Reason == lifecycle.CACompromise {
			continue
		}
		return Refuse(state.Invalid, "name the certificate that is meant; if it is this one, say so: chancery cert revoke --ca-cert",
			"%s is the CA certificate %q, issued by %s, and nothing says that a CA is meant: everything that it has certified would fall with it. Nothing was revoked", c.Serial, c.Subject, c.Issuer)
	}
	return nil
}
