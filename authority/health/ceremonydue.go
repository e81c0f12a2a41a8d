package health

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ceremonyNotice leaves time to gather the people who can open the safe.
const ceremonyNotice = 60 * lifecycle.Day

// rootNotice also leaves time to give a re-signed root to every verifier.
const rootNotice = 180 * lifecycle.Day

// ceremonyDue collects the reasons for a ceremony.
type ceremonyDue struct {
	Problem
	reasons     []string
	rootExpires bool
	formerRoot  bool // a reason concerns a root that the kit does not have
}

func (d *ceremonyDue) because(s severity, deadline lifecycle.Instant, format string, args ...any) {
	if reason := fmt.Sprintf(format, args...); !slices.Contains(d.reasons, reason) {
		d.reasons = append(d.reasons, reason)
	}
	d.Critical = d.Critical || s == critical
	if deadline != 0 && (d.Deadline == 0 || deadline < d.Deadline) {
		d.Deadline = deadline
	}
}

// CeremonyProblems returns one problem if the cluster uses ceremonies and needs one.
func (c Cluster) CeremonyProblems(all Ceremony) []Problem {
	d := &ceremonyDue{Problem: Problem{Code: CeremonyDue, Hint: CeremonyHint}}
	for _, ca := range all.CAs {
		if c.View.CertifiedByCeremony(ca.Version.Key) && !c.underRetiredRoot(all, ca) {
			before := len(d.reasons)
			c.dueForCA(d, ca)
			d.formerRoot = d.formerRoot || len(d.reasons) > before && c.underFormerRoot(ca)
		}
	}
	var keys, nodes []string
	for _, k := range all.Keys {
		if len(k.Lacking) > 0 && c.View.SharedByCeremony(k.Version) {
			keys = append(keys, string(k.Version.Key))
			for _, n := range k.Lacking {
				nodes = append(nodes, n.Name)
			}
		}
	}
	if len(keys) > 0 {
		d.because(warning, 0, "copies of %s are missing on %s", shortList(keys), shortList(nodes))
	}
	if len(d.reasons) == 0 {
		return nil
	}
	if len(c.View.ParentCRLs()) == 0 { // before the first ceremony, the kit is only a guess
		d.Hint += "; without a kit: chancery issuer csr ISSUER"
	}
	if d.rootExpires {
		d.Hint += "; add --extend-root DURATION to ceremony run, and " + hint.ExtendRoot
	}
	if d.formerRoot {
		d.Hint += "; if that root's kit is gone, revoke every CA below it: " + replaceKitGuide + "#retire-the-old-kit"
	}
	d.Message = "an offline ceremony is due: " + strings.Join(d.reasons, "; ")
	return []Problem{d.Problem}
}

func (c Cluster) dueForCA(d *ceremonyDue, ca ExternalCA) {
	name, cert := fmt.Sprintf("%s version %d", ca.Version.Key, ca.Version.Number), ca.Certificate
	switch {
	case ca.NeedsCertificate && cert == nil:
		d.because(warning, 0, "%s has no CA certificate", name)
	case ca.NeedsCertificate && c.Now.Add(ceremonyNotice) > cert.NotAfter:
		d.because(c.Now > cert.NotAfter, cert.NotAfter, "the CA certificate of %s %s", name, c.expiry(cert.NotAfter))
	}
	// A request omits a suspended version, which issues under its old limits again once it is resumed.
	resumable := ca.Version.State == lifecycle.Suspended && ca.Version.SuspendedFrom != lifecycle.Deactivated && ca.Revocation == nil
	if (ca.NeedsCertificate || resumable) && cert != nil {
		if changes := c.uncertifiedChanges(cert); len(changes) > 0 {
			if resumable {
				changes = append(changes, "resume or revoke the version first")
			}
			d.because(warning, 0, "the CA certificate of %s differs from the issuer's settings (%s)", name, strings.Join(changes, ", "))
		}
	}
	if at := c.expiringRoot(cert); at != 0 && ca.NeedsCertificate {
		d.rootExpires = true
		d.because(c.Now > at, at, "the root above %s %s", cert.Issuer, c.expiry(at))
	}
	if cert == nil || c.Now > cert.NotAfter {
		return
	}
	switch r := ca.Revocation; {
	case r == nil || r == cert.Revocation:
	case ca.Version.State == lifecycle.Destroyed && !ca.Version.Distrusted && !r.Reason.IsCompromise():
		d.because(warning, 0, "%s was destroyed, but is not on the root's CRL", name)
	default:
		d.because(critical, r.At, "%s is revoked, but verifiers accept it until it is on the root's CRL", name)
	}
	for _, row := range c.View.CurrentLink(cert).ParentCRLs {
		notice := lifecycle.Instant(ceremonyNotice)
		if crl, err := lifecycle.ReadCRL(row.DER); err == nil { // a short-lived CRL must not be due at once
			notice = min(notice, (crl.NextUpdate-crl.ThisUpdate)/2)
		}
		if c.Now+notice > row.NextUpdate {
			d.because(c.Now > row.NextUpdate, row.NextUpdate, "the CRL of the CA above %s %s", cert.Issuer, c.expiry(row.NextUpdate))
		}
	}
}

// expiringRoot returns when the external root above cert expires, or 0 if that is not soon.
func (c Cluster) expiringRoot(cert *lifecycle.CACert) lifecycle.Instant {
	if cert == nil || len(cert.Above) == 0 {
		return 0
	}
	root, err := lifecycle.ReadCertificate(cert.Above[len(cert.Above)-1])
	if err != nil || !bytes.Equal(root.Subject, root.Issuer) {
		return 0
	}
	// A short-lived root must not be due at once.
	if notice := min(lifecycle.Instant(rootNotice), (root.NotAfter-root.NotBefore)/2); c.Now+notice <= root.NotAfter {
		return 0
	}
	return root.NotAfter
}

func (c Cluster) expiry(at lifecycle.Instant) string {
	if c.Now > at {
		return "expired at " + at.String()
	}
	return "expires " + c.countdown(at)
}

// awaitsCeremony reports whether ceremony_due covers the missing copies of a version.
func (c Cluster) awaitsCeremony(ver *lifecycle.Version) bool {
	return c.View.SharedByCeremony(ver) && c.needsCopies(c.View.Key(ver.Key), ver)
}

func (p *problems) ceremony() {
	for _, found := range p.CeremonyProblems(p.Keys.ceremony) {
		p.record(found, "", "")
	}
}
