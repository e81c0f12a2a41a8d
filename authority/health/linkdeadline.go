package health

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// linkID identifies a link. One certificate can have been bound with several chains.
type linkID struct {
	kid   string
	cert  lifecycle.UntrackedID
	bound uint64
}

// currentLink returns the current link of ca as a list, for state.LinksAbove.
func (v *Validity) currentLink(ca *lifecycle.CACert) []state.CALink {
	if v.current[ca.KID] == nil {
		v.current[ca.KID] = []state.CALink{v.cluster.View.CurrentLink(ca)}
	}
	return v.current[ca.KID]
}

// allLinks returns every link of ca. After a read error, it returns the current one and sets Err.
func (v *Validity) allLinks(ca *lifecycle.CACert) []state.CALink {
	if v.history[ca.KID] == nil {
		links, err := v.cluster.View.CALinks(ca)
		if err != nil {
			v.err = err
			links = v.currentLink(ca)
		}
		v.history[ca.KID] = links
	}
	return v.history[ca.KID]
}

// deadlineOf returns the earliest deadline of a chain that was delivered with cert, or of the current
// chain if cert is nil.
func (v *Validity) deadlineOf(chain []state.CALink, cert *lifecycle.Certificate) (first *Deadline) {
	for _, link := range chain {
		d := v.linkDeadline(link)
		if link.SelfSigned() && (d == nil || d.Cause != CARevoked) { // a withdrawn intermediate still verifies under its root
			d = earlier(d, v.rootWithdrawal(link.CA, cert))
		}
		first = earlier(first, d)
		if expiry := v.expiry(link); expiry != nil && expiry.At < chain[0].Own().NotAfter {
			first = earlier(first, expiry)
		}
	}
	return first
}

// linkDeadline returns when revocations or CRLs make verifiers reject a link, whatever is above it.
func (v *Validity) linkDeadline(link state.CALink) *Deadline {
	c, ca := v.cluster, link.CA
	id := linkID{ca.KID, link.Own().ID, link.Binding.Index}
	if d, ok := v.byLink[id]; ok {
		return d
	}
	revokedAt := c.View.CAKeyDistrustedAt(ca)
	if r := link.Revocation(); r != nil {
		revokedAt = min(r.At, cmp.Or(revokedAt, r.At))
	}
	d := c.deadline(ca, revokedAt)
	switch {
	case revokedAt != 0:
	case !v.permanent:
		d = earlier(d, c.expiredParentCRL(ca, link.ParentCRLs))
	case d != nil && d.Cause == CRLOverdue:
		d = nil
	}
	if slices.Contains(v.planned, ca) {
		d = earlier(d, &Deadline{At: c.Now, Since: c.Now, Cause: CARevoked, CA: ca})
	}
	v.byLink[id] = d
	return d
}

// expiry returns when a link expires, or nil if that is not known yet.
func (v *Validity) expiry(link state.CALink) (first *Deadline) {
	add := func(notBefore, notAfter lifecycle.Instant) {
		first = earlier(first, &Deadline{At: notAfter, Since: notBefore, Cause: CAExpired, CA: link.CA})
	}
	first = v.revocationDataEnd(link)
	if link.Binding.At == 0 {
		return first // it may have been replaced long before it expired
	}
	delivered := link.Certs
	if link.EndsAtRoot() {
		// A root comes from the trust store, where a re-signed certificate can replace it.
		delivered = delivered[:len(delivered)-1]
		if root := v.newestRoot(link); !v.onlyExpiredRoots || v.cluster.Now > root.NotAfter {
			add(root.NotBefore, root.NotAfter)
		}
	}
	for _, cert := range delivered {
		add(cert.NotBefore, cert.NotAfter)
	}
	return first
}

// revocationDataEnd returns when the key of a link stops signing CRLs and OCSP responses. It returns nil if
// that is neither past nor about to cut the link short.
func (v *Validity) revocationDataEnd(link state.CALink) *Deadline {
	c, ca := v.cluster, link.CA
	until := c.View.RevocationDataUntil(ca)
	cutShort := until < link.Own().NotAfter && link.Kind == state.LinkFormer
	if c.Now <= until {
		mayBeRenewed := c.View.Issuer(ca.Issuer).Kind == lifecycle.IssuingIssuer && c.Now < report.LateAfter(ca.NotBefore, ca.NotAfter)
		if !cutShort || v.permanent || mayBeRenewed || c.Now.Add(expiryNotice) < until {
			return nil
		}
	}
	return &Deadline{At: until, Since: ca.NotBefore, Cause: CAExpired, CA: ca}
}

// newestRoot returns the root of a link, or that of the current link if it has the same key.
func (v *Validity) newestRoot(link state.CALink) state.LinkCert {
	current := v.currentLink(link.CA)[0].Top()
	before, _ := lifecycle.ReadCertificate(link.Top().DER) // Apply has parsed both
	now, _ := lifecycle.ReadCertificate(current.DER)
	if bytes.Equal(before.SPKI, now.SPKI) {
		return current
	}
	return link.Top()
}

// rootWithdrawal returns when a chain fails because its root has left the trust set, or nil. A chain
// with a cross-certificate lasts for as long as that leads to another root. cert may be nil.
func (v *Validity) rootWithdrawal(root *lifecycle.CACert, cert *lifecycle.Certificate) *Deadline {
	withdrawn := v.cluster.withdrawal(root)
	if withdrawn == nil {
		return nil
	}
	cross, ok := v.deliveredCrossLink(root, cert)
	if !ok {
		return withdrawn
	}
	d := earlier(v.linkDeadline(cross), v.linkDeadline(v.currentLink(cross.Signer)[0]))
	d = earlier(d, v.cluster.withdrawal(cross.Signer))
	if cross.Own().NotAfter < root.NotAfter {
		d = earlier(d, v.expiry(cross))
	}
	if d != nil && d.At < withdrawn.At {
		return withdrawn
	}
	return d
}
