package report

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// firstCertificateDelay is how long a new root may take to get its first certificate.
const firstCertificateDelay = 10 * lifecycle.Minute

const (
	// ExpiryNotice is the advance warning for a certificate that the cluster does not renew.
	ExpiryNotice = 30 * lifecycle.Day
	// ceremonyNotice leaves time to gather the people who can open the safe.
	ceremonyNotice = 60 * lifecycle.Day
	// rootNotice also leaves time to give a re-signed root to every verifier.
	rootNotice = 180 * lifecycle.Day
)

// ChainPart is the role of a certificate or CRL in the chains of a CA key.
type ChainPart int

// Parts of a chain.
const (
	OwnCertificate   ChainPart = iota + 1 // the current certificate of the CA key
	OutsideCA                             // an intermediate above it, outside the cluster
	OutsideRoot                           // the root above it, outside the cluster
	ParentCRL                             // the imported CRL of one of those
	EarlierRoot                           // a certificate that the root had before it was re-signed
	CrossCertificate                      // the root's certificate from another root
	FormerRoot                            // the outside root of a chain that has been replaced
	FormerParentCRL                       // an imported CRL that only such a chain needs
)

// A CAExpiry is a renewal of CARenewals, with the CA key that depends on it.
type CAExpiry struct {
	Renewal
	CA   *lifecycle.CACert
	Part ChainPart

	since lifecycle.Instant // when its validity began
}

// CeremonyDueAt returns when an offline ceremony should renew it. That is never in the first half of
// its lifetime, so that a short-lived certificate or CRL is not due at once.
func (e CAExpiry) CeremonyDueAt() lifecycle.Instant {
	notice := ceremonyNotice
	if e.Part == OutsideRoot {
		notice = rootNotice
	}
	return max(e.Due.Add(-notice), e.halfway()) + 1
}

func (e CAExpiry) halfway() lifecycle.Instant { return e.since + (e.Due-e.since)/2 }

// CARenewals returns the roots, and the CA certificates and CRLs that the cluster does not renew, for the
// issuers that selects accepts.
// The key pairs of an issuer can yield the same renewal. The warnings report unknown dates.
func CARenewals(v *state.View, now lifecycle.Instant, selects func(lifecycle.KeyID) bool) (all []Renewal, warnings []string, err error) {
	expiries, err := CAExpiries(v, now)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range expiries {
		if selects(lifecycle.KeyID(e.Name)) {
			all = append(all, e.Renewal)
		}
	}
	for _, ca := range publishedCAs(v, now) {
		created := v.Version(ca.Issuer, ca.Version).Created.At
		if selects(ca.Issuer) && ca.IsRoot() && len(ca.EarlierExpiries) == 0 && ca.BoundAt > created.Add(firstCertificateDelay) {
			warnings = append(warnings, fmt.Sprintf("copies of root %s from before %s may expire earlier: chancery log list --key %[1]s --kind issuer.certified", ca.Issuer, ca.BoundAt))
		}
	}
	return all, warnings, nil
}

// CAExpiries returns the renewals of CARenewals with their CA keys. After a read error, it returns
// the error with the renewals that it did find, which include those of every current chain.
func CAExpiries(v *state.View, now lifecycle.Instant) (all []CAExpiry, err error) {
	for _, ca := range publishedCAs(v, now) {
		former, readErr := formerExpiries(v, ca, now)
		err = cmp.Or(err, readErr)
		all = append(all, CurrentExpiries(v, ca, now)...)
		all = append(all, former...)
	}
	return all, err
}

// publishedCAs returns the CA keys that verifiers trust, and the expired ones that are still meant to
// sign. It adds the CAs in the chains of those that may sign, because a withdrawn intermediate still verifies.
func publishedCAs(v *state.View, now lifecycle.Instant) []*lifecycle.CACert {
	all, needed := v.CACerts(""), map[string]bool{}
	for _, ca := range all {
		if !v.CATrusted(ca, ca.NotBefore) { // whether or not it has expired
			continue
		}
		if !maySignLater(v.Version(ca.Issuer, ca.Version)) {
			needed[ca.KID] = needed[ca.KID] || now <= ca.NotAfter
			continue
		}
		needed[ca.KID] = true
		for _, above := range v.CAChain(ca) {
			withdrawnRoot := above.IsRoot() && !v.CATrusted(above, above.NotBefore)
			if !withdrawnRoot && v.CADistrustedAt(above) == 0 {
				needed[above.KID] = true
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(ca *lifecycle.CACert) bool { return !needed[ca.KID] })
}

// CurrentExpiries returns what CAExpiries has for the current chain of one CA key, up to the next CA
// of the cluster. It does not check whether the key is still trusted.
func CurrentExpiries(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) []CAExpiry {
	return completed(v, ca, append(outsideExpiries(v, ca), ownExpiries(v, ca, now)...))
}

// ChainEnd returns when the first certificate expires in the current chain of ca, including the root
// and the CAs outside the cluster.
func ChainEnd(v *state.View, ca *lifecycle.CACert) lifecycle.Instant {
	end := ca.NotAfter
	for _, above := range v.CAChain(ca) {
		end = min(end, above.NotAfter)
		for _, cert := range outsideCertificates(v, above) {
			end = min(end, cert.NotAfter)
		}
	}
	return end
}

// completed sets the fields that follow from the CA key and the part of its chain.
func completed(v *state.View, ca *lifecycle.CACert, all []CAExpiry) []CAExpiry {
	for i := range all {
		e := &all[i]
		e.CA = ca
		e.Name = string(ca.Issuer)
		e.Owner = v.Key(ca.Issuer).Owner
		e.LateAt = lateAt(v, *e)
	}
	return all
}

// lateAt returns when a person has to act, which is when status starts to report e.
func lateAt(v *state.View, e CAExpiry) lifecycle.Instant {
	is, ver := v.Issuer(e.CA.Issuer), v.Version(e.CA.Issuer, e.CA.Version)
	imported := is.IsImported(ver.Number)
	inRequests := !imported && (ver.State == lifecycle.Active || ver.State == lifecycle.PreActivation)
	notice := e.Due.Add(-ExpiryNotice)
	switch e.Part {
	case EarlierRoot:
		return e.Due.Add(-rootNotice)
	case ParentCRL, FormerParentCRL:
		return e.CeremonyDueAt()
	case OutsideRoot:
		if inRequests && v.CertifiedByCeremony(is.Name) {
			return e.CeremonyDueAt()
		}
	case OwnCertificate:
		switch {
		case is.Kind == lifecycle.IssuingIssuer:
			return max(notice, renewalMissedAt(e.CA))
		case imported || e.CA.IsRoot():
		case inRequests && v.CertifiedByCeremony(is.Name) && v.CurrentLink(e.CA).Parent() == nil:
			return e.CeremonyDueAt()
		default: // its parent may issue short-lived certificates
			return max(notice, e.halfway())
		}
	case OutsideCA, CrossCertificate, FormerRoot:
	}
	return notice
}

// renewalMissedAt returns when the cluster has failed to renew ca, which it does at half its lifetime.
func renewalMissedAt(ca *lifecycle.CACert) lifecycle.Instant {
	return ca.NotAfter - (ca.NotAfter-ca.NotBefore)/3 + 1
}

// ownExpiries returns the renewals of the certificates for the key of ca.
func ownExpiries(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) (all []CAExpiry) {
	is := v.Issuer(ca.Issuer)
	add := func(part ChainPart, kind RenewalKind, due lifecycle.Instant, action string) {
		all = append(all, CAExpiry{Renewal: Renewal{Due: due, Kind: kind, ID: ca.KID, Action: action}, Part: part, since: ca.NotBefore})
	}
	if cross, ok := v.CrossLink(ca); ok && cross.Valid(now) {
		add(CrossCertificate, RenewCA, cross.Own().NotAfter,
			fmt.Sprintf("its cross-certificate expires, so give every verifier this root: chancery issuer show %s --roots FILE", is.Name))
	}
	switch first := ca.FirstExpiry(now); {
	case ca.IsRoot() && first < ca.NotAfter:
		add(EarlierRoot, RenewRoot, first, hint.RenewRoot(is, ca, now))
		if is.IsImported(ca.Version) { // the cluster does not re-sign it
			add(OwnCertificate, RenewRoot, ca.NotAfter, hint.ExtendRoot)
		}
	case ca.IsRoot():
		add(OwnCertificate, RenewRoot, ca.NotAfter, hint.RenewRoot(is, ca, now))
	case !mayIssueLater(v, ca):
		if below := outlasting(v, ca); below != nil {
			add(OwnCertificate, RenewCA, ca.NotAfter, fmt.Sprintf("%s outlasts it, and needs a new chain: %s", below.Issuer, hint.Recertify(v, v.Issuer(below.Issuer))))
		}
	case is.Kind == lifecycle.ExternalIssuer:
		add(OwnCertificate, RenewCA, ca.NotAfter, hint.Recertify(v, is))
	case now >= renewalMissedAt(ca):
		add(OwnCertificate, RenewCA, ca.NotAfter, "the cluster could not renew it, so check its parent: chancery issuer show "+string(is.Parent))
	}
	return all
}

// outlasting returns a CA below ca that may still issue and expires after it, or nil. Only an imported
// CA can have one, because the cluster signs nothing that outlasts the signer.
func outlasting(v *state.View, ca *lifecycle.CACert) *lifecycle.CACert {
	if !v.Issuer(ca.Issuer).IsImported(ca.Version) {
		return nil
	}
	for _, below := range v.CACerts("") {
		if below.NotAfter > ca.NotAfter && slices.Contains(v.CAChain(below), ca) && mayIssueLater(v, below) {
			return below
		}
	}
	return nil
}

// mayIssueLater reports whether a new certificate for ca would be of use: its version may sign, and its
// private key exists.
func mayIssueLater(v *state.View, ca *lifecycle.CACert) bool {
	ver := v.Version(ca.Issuer, ca.Version)
	if !maySignLater(ver) {
		return false
	}
	if v.Issuer(ca.Issuer).IsImported(ca.Version) || v.Restorable(ver) {
		return true
	}
	return slices.ContainsFunc(v.Holders(ca.Issuer, ca.Version), func(i *lifecycle.Instance) bool { return i.KID == ca.KID })
}

// outsideExpiries returns the renewals of the CAs outside the cluster that are directly above ca.
func outsideExpiries(v *state.View, ca *lifecycle.CACert) (all []CAExpiry) {
	for _, crl := range v.CurrentLink(ca).ParentCRLs {
		all = append(all, crlExpiry(v, ca, crl, ParentCRL))
	}
	for _, cert := range outsideCertificates(v, ca) {
		subject := subjectOf(cert.DER)
		e := CAExpiry{Part: OutsideCA, since: cert.NotBefore, Renewal: Renewal{Due: cert.NotAfter, Kind: RenewCA, ID: subject,
			Action: fmt.Sprintf("have %s renewed, then import the new chain: chancery issuer import %s --file FILE", subject, ca.Issuer)}}
		if cert.isRoot {
			e.Part = OutsideRoot
			e.Kind = RenewRoot
			next := hint.ExtendOutsideRoot(ca.Issuer)
			if v.CertifiedByCeremony(ca.Issuer) {
				next = hint.ExtendRoot
			}
			e.Action = fmt.Sprintf("%s is outside the cluster; %s", subject, next)
		}
		all = append(all, e)
	}
	return all
}

type outsideCertificate struct {
	DER                 []byte
	NotBefore, NotAfter lifecycle.Instant
	isRoot              bool
}

// outsideCertificates returns the certificates between ca and the next CA of the cluster. If the top CA
// of the cluster was imported with less of the chain than ca, it adds those that only ca has.
func outsideCertificates(v *state.View, ca *lifecycle.CACert) (all []outsideCertificate) {
	if len(ca.Above) == 0 {
		return nil
	}
	links := state.LinksAbove(ca, func(ca *lifecycle.CACert) []state.CALink { return []state.CALink{v.CurrentLink(ca)} })
	ders, top := links[0].DERs()[1:], links[len(links)-1]
	if n := slices.IndexFunc(ca.Above, func(der []byte) bool { return bytes.Equal(der, top.Top().DER) }); n >= 0 && !top.EndsAtRoot() {
		ders = append(ders, ca.Above[n+1:]...)
	}
	for _, der := range ders {
		cert, _ := lifecycle.ReadCertificate(der) // Apply has parsed it
		all = append(all, outsideCertificate{DER: der, NotBefore: cert.NotBefore, NotAfter: cert.NotAfter, isRoot: bytes.Equal(cert.Subject, cert.Issuer)})
	}
	return all
}

// formerExpiries returns the renewals of the chains that ca had before. Once their dates have passed,
// only the certificates that came with those chains need action.
func formerExpiries(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) (all []CAExpiry, err error) {
	current := v.CurrentLink(ca)
	for _, crl := range v.FormerParentCRLs(ca, now) {
		isCurrent := slices.ContainsFunc(current.ParentCRLs, func(other *lifecycle.ParentCRL) bool { return bytes.Equal(other.DER, crl.DER) })
		if !isCurrent && now <= crl.NextUpdate {
			all = append(all, crlExpiry(v, ca, crl, FormerParentCRL))
		}
	}
	if len(current.Certs) == 1 {
		return completed(v, ca, all), nil
	}
	links, err := v.CALinks(ca)
	for _, l := range links {
		root := l.Top()
		expiresFirst := now <= root.NotAfter && root.NotAfter < current.Top().NotAfter
		if l.Kind == state.LinkFormer && l.EndsAtRoot() && expiresFirst {
			all = append(all, CAExpiry{Part: FormerRoot, since: root.NotBefore, Renewal: Renewal{Due: root.NotAfter, Kind: RenewRoot, ID: subjectOf(root.DER),
				Action: fmt.Sprintf("redistribute the current root to every verifier: chancery issuer show %s --roots FILE", ca.Issuer)}})
		}
	}
	return completed(v, ca, all), err
}

func crlExpiry(v *state.View, ca *lifecycle.CACert, row *lifecycle.ParentCRL, part ChainPart) CAExpiry {
	e := CAExpiry{Part: part, Renewal: Renewal{Due: row.NextUpdate, Kind: RenewCRL, ID: subjectOf(row.Parent),
		Action: hint.Certify(v, ca.Issuer, fmt.Sprintf("chancery issuer import-crl %s --parent --crl FILE", ca.Issuer))}}
	if crl, err := lifecycle.ReadCRL(row.DER); err == nil {
		e.since = crl.ThisUpdate
	}
	return e
}

func subjectOf(der []byte) string {
	cert, err := userinput.ParseCertificate(der)
	if err != nil {
		return "a CA in its chain"
	}
	return userinput.FormatName(cert.Subject)
}
