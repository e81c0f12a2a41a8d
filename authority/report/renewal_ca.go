package report

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// firstCertificateDelay is how long a new root may take to get its first certificate.
const firstCertificateDelay = 10 * lifecycle.Minute

// CARenewals returns the roots, and the CA certificates and CRLs that the cluster does not renew.
// The key pairs of an issuer can yield the same renewal. The warnings report unknown dates.
func CARenewals(v *state.View, now lifecycle.Instant) (all []Renewal, warnings []string, err error) {
	for _, ca := range v.CACerts("") {
		is, ver := v.Issuer(ca.Issuer), v.Version(ca.Issuer, ca.Version)
		published := v.CATrusted(ca, ca.NotBefore) // whether or not it has expired
		if !published || (now > ca.NotAfter && !maySignLater(ver)) {
			continue
		}
		found, err := outsideRenewals(v, ca, now)
		if err != nil {
			return nil, nil, err
		}
		for _, r := range append(found, ownRenewals(v, is, ca, now)...) {
			r.Name, r.Owner = string(is.Name), v.Key(is.Name).Owner
			all = append(all, r)
		}
		if ca.IsRoot() && len(ca.EarlierExpiries) == 0 && ca.BoundAt > ver.Created.At.Add(firstCertificateDelay) {
			warnings = append(warnings, fmt.Sprintf("copies of root %s from before %s may expire earlier: chancery log list --key %[1]s --kind issuer.certified", is.Name, ca.BoundAt))
		}
	}
	return all, warnings, nil
}

// ownRenewals returns the renewals of the certificates for the key of ca.
func ownRenewals(v *state.View, is *lifecycle.Issuer, ca *lifecycle.CACert, now lifecycle.Instant) (all []Renewal) {
	if cross, ok := v.CrossLink(ca); ok && cross.Valid(now) {
		all = append(all, Renewal{Due: cross.Own().NotAfter, Kind: RenewCA, ID: ca.KID,
			Action: fmt.Sprintf("its cross-certificate expires, so give every verifier this root: chancery issuer show %s --roots FILE", is.Name)})
	}
	r := Renewal{Due: ca.FirstExpiry(now), Kind: RenewCA, ID: ca.KID}
	switch {
	case ca.IsRoot():
		r.Kind, r.Action = RenewRoot, hint.RenewRoot(is, ca, now)
	case !maySignLater(v.Version(ca.Issuer, ca.Version)):
		return all
	case is.Kind == lifecycle.ExternalIssuer:
		r.Action = hint.Recertify(v, is)
	case now > ca.NotAfter-(ca.NotAfter-ca.NotBefore)/3: // the cluster renews it at half its lifetime
		r.Action = "the cluster could not renew it, so check its parent: chancery issuer show " + string(is.Parent)
	default:
		return all
	}
	return append(all, r)
}

// outsideRenewals returns the renewals of the CAs outside the cluster that are directly above ca.
func outsideRenewals(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) (all []Renewal, err error) {
	current := v.CurrentLink(ca)
	for _, crl := range slices.Concat(current.ParentCRLs, v.FormerParentCRLs(ca, now)) {
		all = append(all, Renewal{Due: crl.NextUpdate, Kind: RenewCRL, ID: subjectOf(crl.Parent),
			Action: hint.Certify(v, ca.Issuer, fmt.Sprintf("chancery issuer import-crl %s --parent --crl FILE", ca.Issuer))})
	}
	if len(current.Certs) == 1 {
		return all, nil
	}
	for _, cert := range current.Certs[1:] {
		subject := subjectOf(cert.DER)
		r := Renewal{Due: cert.NotAfter, Kind: RenewCA, ID: subject,
			Action: fmt.Sprintf("have %s renewed, then import the new chain: chancery issuer import %s --file FILE", subject, ca.Issuer)}
		if current.EndsAtRoot() && bytes.Equal(cert.DER, current.Top().DER) {
			r.Kind, r.Action = RenewRoot, fmt.Sprintf("%s is outside the cluster; %s", subject, hint.ExtendRoot)
		}
		all = append(all, r)
	}
	links, err := v.CALinks(ca)
	for _, l := range links {
		root := l.Top()
		expiresFirst := now <= root.NotAfter && root.NotAfter < current.Top().NotAfter
		if l.Kind == state.LinkFormer && l.EndsAtRoot() && expiresFirst {
			all = append(all, Renewal{Due: root.NotAfter, Kind: RenewRoot, ID: subjectOf(root.DER),
				Action: fmt.Sprintf("redistribute the current root to every verifier: chancery issuer show %s --roots FILE", ca.Issuer)})
		}
	}
	return all, err
}

func subjectOf(der []byte) string {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return "a CA in its chain"
	}
	return cert.Subject.String()
}
