package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Cause is the reason why certificates stop verifying before they expire.
type Cause string

// Causes of a Deadline.
const (
	CARevoked   Cause = "ca_revoked"   // a CA of the chain is revoked or distrusted
	CAKeyLost   Cause = "ca_key_lost"  // no holder is left to sign a CRL of the chain
	CAWithdrawn Cause = "ca_withdrawn" // a root or an SSH CA key has left the trust set
	CRLOverdue  Cause = "crl_overdue"  // the deadline disappears when a holder signs the CRL again
	CAExpired   Cause = "ca_expired"   // a CA certificate of the chain expires first
	CALimits    Cause = "ca_limits"    // a CA of the chain does not allow its names, purposes or depth; see CheckLimits
)

// Deadline is when verifiers with the current trust set and revocation lists start rejecting the certificates below a CA.
type Deadline struct {
	At    lifecycle.Instant
	Since lifecycle.Instant // the revocation, or the signing of the last CRL
	Cause Cause
	CA    *lifecycle.CACert // the link of the chain that fails first

	Original bool // the link is in the chain that came with the certificate, which has been replaced

	missing bool   // the node has no CRL of CA to serve
	parent  string // the subject of the external CA above CA whose CRL has expired
	limit   string // what the certificate exceeds

}

// earlier returns the earlier deadline, or a if they are equal. Either may be nil.
func earlier(a, b *Deadline) *Deadline {
	if a == nil || b != nil && b.At < a.At {
		return b
	}
	return a
}

// String describes the cause. It names no node, because anonymous clients can read it.
func (d *Deadline) String() string {
	if d.Original {
		return "in the originally delivered chain, " + d.describeCause()
	}
	return d.describeCause()
}

func (d *Deadline) describeCause() string {
	switch {
	case d.Cause == CARevoked:
		return fmt.Sprintf("CA %q was revoked", d.CA.Subject)
	case d.Cause == CAWithdrawn:
		return fmt.Sprintf("CA %q was withdrawn from the trust set", d.CA.Subject)
	case d.Cause == CAExpired:
		return fmt.Sprintf("the chain of CA %q is valid only until %s", d.CA.Subject, d.At)
	case d.Cause == CALimits:
		return d.limit
	case d.parent != "":
		return fmt.Sprintf("the imported CRL of CA %q has expired", d.parent)
	case d.missing:
		return fmt.Sprintf("this node has no CRL of CA %q, and none is being signed", d.CA.Subject)
	case d.Cause == CAKeyLost:
		return fmt.Sprintf("the key of CA %q is lost, so its CRL cannot be re-signed", d.CA.Subject)
	default:
		return fmt.Sprintf("the CRL of CA %q has not been re-signed since %s", d.CA.Subject, d.Since)
	}
}

// Chain returns ca followed by the CA certificates above it that this cluster operates.
func Chain(v *state.View, ca *lifecycle.CACert) []*lifecycle.CACert { return v.CAChain(ca) }

// Validity computes deadlines. It caches them by kid and is not safe for concurrent use.
type Validity struct {
	cluster Cluster
	byKID   map[string]*Deadline
	byLink  map[linkID]*Deadline
	current map[string][]state.CALink
	history map[string][]state.CALink
	limits  map[string][]calimits.Chain // see chainsOf
	err     error
	derived *successions // nil until it is needed

	permanent        bool                // see NewPermanentValidity
	onlyExpiredRoots bool                // see newFailureValidity
	planned          []*lifecycle.CACert // count as distrusted; see DistrustImpact
}

// NewValidity returns a Validity that uses the replicated state alone, so every node returns the same
// dates.
func NewValidity(v *state.View, now lifecycle.Instant) *Validity {
	return Cluster{View: v, Now: now}.Validity()
}

// Validity is like NewValidity, but also knows which CRLs this node serves. It ignores outages,
// because the CRLs outlast them.
func (c Cluster) Validity() *Validity {
	c.Outages = nil
	return &Validity{cluster: c, byKID: map[string]*Deadline{}, byLink: map[linkID]*Deadline{},
		current: map[string][]state.CALink{}, history: map[string][]state.CALink{}, limits: map[string][]calimits.Chain{}}
}

// NewPermanentValidity is NewValidity for a decision that cannot be taken back, such as an event. It
// ignores overdue CRLs, because their deadlines disappear after an outage, and the expiry of a root
// that can still be re-signed in time.
func NewPermanentValidity(v *state.View, now lifecycle.Instant) *Validity {
	validity := newFailureValidity(v, now)
	validity.permanent = true
	return validity
}

// newFailureValidity is NewValidity, but a root sets a deadline only once it has expired. It keeps
// the rules about failing certificates from reporting that date years ahead; expiringChains announces it.
func newFailureValidity(v *state.View, now lifecycle.Instant) *Validity {
	validity := NewValidity(v, now)
	validity.onlyExpiredRoots = true
	return validity
}

// Err returns the read error, if any, that may have hidden the deadline of an original chain.
func (v *Validity) Err() error { return v.err }

// ChainDeadline returns the earliest deadline in the current chain of kid, or nil if there is none.
func (v *Validity) ChainDeadline(kid string) *Deadline {
	first, ok := v.byKID[kid]
	if ok {
		return first
	}
	if ca := v.cluster.View.CACertByKID(kid); ca != nil {
		first = v.deadlineOf(state.LinksAbove(ca, v.currentLink), nil)
	}
	if ca := sshCA(v.cluster.View, kid); ca != nil {
		first = v.cluster.sshDeadline(ca)
	}
	v.byKID[kid] = first
	return first
}

// Deadline returns when the chain that was delivered with cert stops verifying, or nil if it verifies
// until cert expires.
func (v *Validity) Deadline(cert *lifecycle.Certificate) *Deadline {
	d := v.ChainDeadline(cert.IssuerKID)
	if ca := v.cluster.View.CACertByKID(cert.IssuerKID); ca != nil && !followsCurrentChain(cert) {
		d = v.deliveredDeadline(ca, cert)
	}
	if d != nil && d.At < cert.NotAfter {
		return d
	}
	return nil
}

// End returns the deadline of cert if it has one, and otherwise its expiry.
func (v *Validity) End(cert *lifecycle.Certificate) lifecycle.Instant {
	if d := v.Deadline(cert); d != nil {
		return d.At
	}
	return cert.NotAfter
}

// Deadlines returns every deadline that a certificate issued by ca can have.
func (v *Validity) Deadlines(ca *lifecycle.CACert) []*Deadline {
	all := v.formerDeadlines(ca)
	if d := v.ChainDeadline(ca.KID); d != nil {
		all = append(all, d)
	}
	return all
}

// Failing returns the CAs whose unexpired certificates may have a deadline.
func (v *Validity) Failing() []*lifecycle.CACert {
	var failing []*lifecycle.CACert
	cas := v.cluster.View.CACerts("")
	for _, tally := range v.cluster.View.CertTallies() {
		if ca := sshCA(v.cluster.View, tally.KID); ca != nil {
			cas = append(cas, ca)
		}
	}
	for _, ca := range cas {
		last := v.cluster.View.CertTally(ca.KID).LastNotAfter
		if last < v.cluster.Now {
			continue
		}
		if slices.ContainsFunc(v.Deadlines(ca), func(d *Deadline) bool { return d.At < last }) {
			failing = append(failing, ca)
		}
	}
	return failing
}

// deadline returns the deadline that ca's own CRL sets, or its revocation if revokedAt is not 0.
func (c Cluster) deadline(ca *lifecycle.CACert, revokedAt lifecycle.Instant) *Deadline {
	l := c.CRL(ca)
	if at := revokedAt; at != 0 {
		if l.Expired {
			at = min(at, l.NextUpdate)
		}
		return &Deadline{At: at, Since: at, Cause: CARevoked, CA: ca}
	}
	d := &Deadline{At: l.NextUpdate, Since: l.SignedAt, Cause: CRLOverdue, CA: ca}
	if len(l.Holders.Remaining()) == 0 {
		d.Cause = CAKeyLost
	}
	switch {
	case d.Cause == CAKeyLost && l.NextUpdate == 0:
		d.At, d.Since = ca.BoundAt, ca.BoundAt
	case l.Missing && !l.Expired && (l.Blocked() || l.Overdue): // a backup contains no CRLs
		d.At, d.missing = min(l.SignedAt, c.Now), true
		if r := c.View.Cluster().Recovery; r != nil {
			d.At = min(max(d.At, r.Began.At), c.Now)
		}
	case d.Cause == CRLOverdue && !l.Overdue:
		return nil
	}
	return d
}

// withdrawal returns the deadline of verifiers that trust ca directly, or nil if neither its version
// has been withdrawn nor its key pair distrusted.
func (c Cluster) withdrawal(ca *lifecycle.CACert) *Deadline {
	var at lifecycle.Instant
	switch ver, i := c.View.Version(ca.Issuer, ca.Version), c.View.Instance(ca.Issuer, ca.Version, ca.Node); {
	case i != nil && i.Condition == lifecycle.InstanceBad && i.Revocation != nil:
		at = i.Revocation.At
	case ver != nil && ver.Withdrawn:
		at = cmp.Or(ver.LeftTrustSetAt(), ver.SinceAt)
	default:
		return nil
	}
	return &Deadline{At: at, Since: at, Cause: CAWithdrawn, CA: ca}
}

// sshCA describes a key pair of an SSH CA as a CA without a certificate. It returns nil for other kids.
func sshCA(v *state.View, kid string) *lifecycle.CACert {
	i := v.SSHKeyOf(kid)
	if i == nil {
		return nil
	}
	return &lifecycle.CACert{Issuer: i.Key, Version: i.Version, Node: i.Node, KID: kid, Subject: fmt.Sprintf("%s/%d", i.Key, i.Version)}
}

// sshDeadline returns when an SSH CA key was put on the KRL or left the trust set, or nil.
func (c Cluster) sshDeadline(ca *lifecycle.CACert) *Deadline {
	at := c.DistrustedAt(ca)
	if r := c.View.SSHCARevocation(ca.KID); r != nil {
		at = r.At
	}
	if at == 0 {
		return c.withdrawal(ca)
	}
	return earlier(&Deadline{At: at, Since: at, Cause: CARevoked, CA: ca}, c.withdrawal(ca))
}

// expiredParentCRL returns the deadline that an external CA above ca has missed, or nil. A CRL that is
// still valid sets no deadline, because the next ceremony replaces it.
func (c Cluster) expiredParentCRL(ca *lifecycle.CACert, crls []*lifecycle.ParentCRL) (first *Deadline) {
	for _, row := range crls {
		if c.Now <= row.NextUpdate {
			continue
		}
		d := &Deadline{At: row.NextUpdate, Since: min(row.ImportedAt, row.NextUpdate), Cause: CRLOverdue, CA: ca, parent: "above " + ca.Subject}
		if parent, err := userinput.ParseCertificate(row.Parent); err == nil {
			d.parent = cmp.Or(parent.Subject.CommonName, userinput.FormatName(parent.Subject), d.parent)
		}
		first = earlier(first, d)
	}
	return first
}

// DistrustedAt returns when a CA certificate or its key was revoked, or 0 if it is trusted.
func (c Cluster) DistrustedAt(ca *lifecycle.CACert) lifecycle.Instant {
	return c.View.CADistrustedAt(ca)
}

// Window is the period in which a certificate should be renewed.
type Window struct{ From, To lifecycle.Instant }

// lateWindow ends two thirds of the way to the deadline.
func (d *Deadline) lateWindow() Window {
	span := d.At - d.Since
	if span == 0 {
		return Window{d.At.Add(-lifecycle.Hour), d.At}
	}
	return Window{d.Since + span/2, d.Since + span*2/3}
}

// EarlyRenewal returns when to renew cert because of its chain. ok is false if the regular
// schedule applies. That includes a deadline that the replacement would share, since clients
// would otherwise renew in a loop.
func (v *Validity) EarlyRenewal(cert *lifecycle.Certificate) (w Window, ok bool) {
	ca, d := v.cluster.View.CACertByKID(cert.IssuerKID), v.Deadline(cert)
	if ca != nil { // some verifiers trust the issuer's chain.pem instead of its root
		d = earlier(d, v.cluster.withdrawal(ca))
	}
	if d == nil || d.At >= cert.NotAfter {
		return Window{}, false
	}
	immediately := Window{d.At.Add(-lifecycle.Hour), min(d.At, v.cluster.Now-1)}
	if ca == nil { // SSH: the successor has a trusted CA key, or the renewal reports why there is none
		return immediately, true
	}
	lost := len(v.cluster.CAHolders(ca).Remaining()) == 0
	if d.Cause == CAExpired && !lost {
		return v.renewalBeforeChainEnd(cert, d)
	}
	if d.Original {
		// Not at once, because the new root may still be missing from trust stores.
		return d.lateWindow(), true
	}
	switch span := d.At - d.Since; {
	case d.Cause == CARevoked || d.Cause == CAWithdrawn:
		return immediately, cert.IssuedAt <= d.At || v.hasBetterCA(cert.Issuer, d)
	case d.Cause == CAKeyLost || lost:
		return Window{d.Since, d.Since + max(span/3, lifecycle.Instant(lifecycle.Second))}, lost || v.hasBetterCA(cert.Issuer, d)
	default: // a short outage should not cause renewals
		return d.lateWindow(), v.hasBetterCA(cert.Issuer, d)
	}
}

// hasBetterCA reports whether the issuer can issue a certificate that outlasts d.
func (v *Validity) hasBetterCA(issuer lifecycle.KeyID, d *Deadline) bool {
	key := v.cluster.View.Key(issuer)
	for _, ca := range v.cluster.View.CACerts(issuer) {
		if ca.Version != key.Active {
			continue
		}
		if other := v.ChainDeadline(ca.KID); other == nil || other.At > max(d.At, v.cluster.Now) {
			return true
		}
	}
	return false
}

// CARevocation returns the permanent revocation of the CA with this kid, or nil. A revocation
// further up the chain is not permanent, because another parent can certify the CA again.
func CARevocation(v *state.View, kid string) *lifecycle.CertRevocation {
	ca := v.CACertByKID(kid)
	if ca == nil {
		return nil
	}
	if r := v.CACompromise(ca); r != nil {
		return r
	}
	if r := ca.Revocation; r != nil && r.Reason != lifecycle.CertificateHold {
		return r
	}
	return nil
}

// CARevocation is the function of that name for one certificate. If only the CA's current certificate
// is revoked, it returns nil for a certificate that verifies with an earlier one.
func (v *Validity) CARevocation(cert *lifecycle.Certificate) *lifecycle.CertRevocation {
	view := v.cluster.View
	r := CARevocation(view, cert.IssuerKID)
	if r == nil {
		return nil
	}
	ca := view.CACertByKID(cert.IssuerKID)
	if view.CAKeyDistrustedAt(ca) != 0 || followsCurrentChain(cert) {
		return r
	}
	if slices.ContainsFunc(v.deliveredLinks(ca, cert), func(l state.CALink) bool { return !l.Revoked() }) {
		return nil
	}
	return r
}

// LastExpiry bounds the expiry of the stored certificates whose End is between from and to.
func (v *Validity) LastExpiry(from, to lifecycle.Instant) lifecycle.Instant {
	last := to
	for _, ca := range v.Failing() {
		if slices.ContainsFunc(v.Deadlines(ca), func(d *Deadline) bool { return from <= d.At && d.At <= to }) {
			last = max(last, v.cluster.View.CertTally(ca.KID).LastNotAfter)
		}
	}
	return last
}
