package health

import (
	"crypto/x509"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// CeremonyHint is the command that starts a ceremony.
const CeremonyHint = hint.Ceremony

// Ceremony is everything that depends on an external CA or an escrow key.
type Ceremony struct {
	CAs  []ExternalCA
	Keys []EscrowedKey

	Generating []string // external issuers with a new version that cannot be certified yet
}

// ExternalCA is one key pair of an external issuer.
type ExternalCA struct {
	Version          *lifecycle.Version
	Instance         *lifecycle.Instance // any copy of the key pair
	Certificate      *lifecycle.CACert   // may be nil
	NeedsCertificate bool
	Revocation       *lifecycle.CertRevocation // set if the parent must revoke it, or has
}

// EscrowedKey is a version that nodes can receive from its escrow copy.
type EscrowedKey struct {
	Version *lifecycle.Version
	Lacking []*lifecycle.Node
}

// Ceremony visits every key.
func (c Cluster) Ceremony() (all Ceremony) {
	c.View.EachKey("", func(k *lifecycle.Key) bool {
		c.addToCeremony(&all, k)
		return true
	})
	return all
}

func (c Cluster) addToCeremony(all *Ceremony, k *lifecycle.Key) {
	is := c.View.Issuer(k.ID)
	var certifiedHere *ExternalCA // a key pair whose parent the cluster has
	for _, ver := range c.View.Versions(k.ID) {
		if c.needsCopies(k, ver) {
			all.Keys = append(all.Keys, EscrowedKey{ver, c.lacking(ver)})
		}
		if is == nil || is.Kind != lifecycle.ExternalIssuer {
			continue
		}
		if ver.State == lifecycle.PreActivation && ver.PublishedAt == 0 && !is.IsImported(ver.Number) {
			all.Generating = append(all.Generating, string(k.ID))
		}
		for _, i := range c.View.PublicKeys(ver) {
			cert := c.View.CACertByKID(i.KID)
			if cert != nil && c.View.CurrentLink(cert).Parent() != nil {
				certifiedHere = &ExternalCA{Version: ver, Instance: i, Certificate: cert}
				continue
			}
			ca := ExternalCA{Version: ver, Instance: i, Certificate: cert, Revocation: keyPairRevocation(ver, i, cert)}
			ca.NeedsCertificate = ca.Revocation == nil && !is.IsImported(ver.Number) && c.needsCertificate(ver, i, cert)
			if ca.NeedsCertificate || ca.Revocation != nil || cert != nil && c.Now <= cert.NotAfter {
				all.CAs = append(all.CAs, ca)
			}
		}
	}
	// Without that certificate, the kit would take the issuer for a new one, and move it below its own root.
	awaitsCertificate := func(ca ExternalCA) bool { return ca.Version.Key == k.ID && ca.NeedsCertificate }
	if certifiedHere != nil && !c.View.CertifiedByCeremony(k.ID) && slices.ContainsFunc(all.CAs, awaitsCertificate) {
		all.CAs = append(all.CAs, *certifiedHere)
	}
}

// needsCopies reports whether a version has an escrow copy, and may still sign anything.
func (c Cluster) needsCopies(k *lifecycle.Key, ver *lifecycle.Version) bool {
	if !c.View.Restorable(ver) || ver.Shared.Escrow == nil || c.mustBeReplaced(ver) {
		return false
	}
	return ver.State != lifecycle.Deactivated || c.Now <= c.View.ListedUntil(k.ID, ver.Number)
}

// lacking returns the nodes that should hold a shared version, and were not sent an envelope.
func (c Cluster) lacking(ver *lifecycle.Version) []*lifecycle.Node {
	holders := c.Holders(ver.Key, ver.Number).intact()
	return slices.DeleteFunc(c.View.Nodes(), func(n *lifecycle.Node) bool {
		if t := c.View.OpenTransfer(ver.Key, ver.Number, n.ID); t != nil && n.Signs() {
			return t.Envelope != nil
		}
		return !holders.lack(ver, n)
	})
}

// needsCertificate also covers a shared key without holders, which a ceremony can restore.
func (c Cluster) needsCertificate(ver *lifecycle.Version, i *lifecycle.Instance, cert *lifecycle.CACert) bool {
	switch {
	case ver.State != lifecycle.Active && ver.State != lifecycle.PreActivation, !ver.InTrustSet(), exposed(ver):
		return false
	case !c.View.Restorable(ver) && !slices.ContainsFunc(c.View.Holders(ver.Key, ver.Number), func(h *lifecycle.Instance) bool { return h.KID == i.KID }):
		return false
	}
	if cert == nil || cert.Revocation != nil {
		return cert == nil
	}
	// A CA expires with its root, so the ceremony that extends the root must also renew the CA.
	rootExpires := len(c.dueForCeremony(cert, report.OutsideRoot)) > 0
	return c.Now > cert.NotBefore+(cert.NotAfter-cert.NotBefore)/2 || rootExpires || len(c.uncertifiedChanges(cert)) > 0
}

// uncertifiedChanges returns how an issuer's settings differ from a certificate that the kit signed.
// Other CAs may add limits of their own, which a new certificate would have again.
func (c Cluster) uncertifiedChanges(ca *lifecycle.CACert) []string {
	is := c.View.Issuer(ca.Issuer)
	cert, err := pki.ParseCA(ca.DER)
	if err != nil || is.IsImported(ca.Version) || !mayBeFromKit(cert) {
		return nil
	}
	return pki.ScopeOf(cert).Changes(pki.ScopeOfTerms(&is.IssuerTerms))
}

// mayBeFromKit rules out certificates that the kit would not sign: it always sets a path length, and
// a link to the CRL that the cluster serves.
func mayBeFromKit(cert *x509.Certificate) bool {
	foreign := func(url string) bool { return !strings.Contains(url, "/parent-crl/") }
	return cert.MaxPathLen >= 0 && len(cert.CRLDistributionPoints) > 0 && !slices.ContainsFunc(cert.CRLDistributionPoints, foreign)
}

// keyPairRevocation follows the rule for CAs with a parent in the cluster: a version that is only
// retired stays off the CRL, because its certificates must keep verifying.
func keyPairRevocation(ver *lifecycle.Version, i *lifecycle.Instance, cert *lifecycle.CACert) *lifecycle.CertRevocation {
	if cert != nil && cert.Revocation != nil && cert.Revocation.Reason != lifecycle.CertificateHold {
		return cert.Revocation
	}
	r := ver.Revocation
	switch own := i.KIDRevocation(ver); {
	case own != nil && (i.Condition == lifecycle.InstanceBad || own.Reason.IsCompromise()):
		r = own
	case !ver.Distrusts():
		return nil
	}
	switch {
	case r == nil || r.Reason == lifecycle.CertificateHold:
		return &lifecycle.CertRevocation{At: ver.SinceAt, Reason: lifecycle.CessationOfOperation}
	case r.Reason.IsCompromise():
		return &lifecycle.CertRevocation{At: r.At, Reason: lifecycle.CACompromise}
	}
	return &lifecycle.CertRevocation{At: r.At, Reason: r.Reason}
}

// lack reports whether n should hold a shared version that only hs hold.
func (hs Holders) lack(ver *lifecycle.Version, n *lifecycle.Node) bool {
	intended := n.Signs() && (ver.Shared.Includes(n.ID) || len(hs) < len(ver.Shared.Nodes))
	return intended && !slices.ContainsFunc(hs, func(h Holder) bool { return h.Node.ID == n.ID })
}
