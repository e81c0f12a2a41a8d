package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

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
	concernsCA := len(d.reasons) > 0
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
	if len(c.View.ParentCRLs()) == 0 && concernsCA { // before the first ceremony, the kit is only a guess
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
	if ca.NeedsCertificate && cert == nil {
		d.because(warning, 0, "%s has no CA certificate", name)
	}
	for _, e := range c.ceremonyExpiries(ca, report.OwnCertificate) {
		d.because(c.Now > e.Due, e.Due, "the CA certificate of %s %s", name, c.expiry(e.Due))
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
	for _, e := range c.ceremonyExpiries(ca, report.OutsideRoot) {
		d.rootExpires = true
		d.because(c.Now > e.Due, e.Due, "the root above %s %s", cert.Issuer, c.expiry(e.Due))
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
	for _, e := range c.ceremonyExpiries(ca, report.ParentCRL) {
		d.because(c.Now > e.Due, e.Due, "the CRL of the CA above %s %s", cert.Issuer, c.expiry(e.Due))
	}
}

// ceremonyExpiries returns the renewals of one part of a CA's chain that a ceremony should do now.
func (c Cluster) ceremonyExpiries(ca ExternalCA, part report.ChainPart) []report.CAExpiry {
	if ca.Certificate == nil {
		return nil
	}
	renewsCertificate := ca.NeedsCertificate && (part == report.OwnCertificate || part == report.OutsideRoot)
	renewsCRL := part == report.ParentCRL && c.Now <= ca.Certificate.NotAfter
	if !renewsCertificate && !renewsCRL {
		return nil
	}
	return c.dueForCeremony(ca.Certificate, part)
}

func (c Cluster) dueForCeremony(cert *lifecycle.CACert, part report.ChainPart) []report.CAExpiry {
	return slices.DeleteFunc(report.CurrentExpiries(c.View, cert, c.Now), func(e report.CAExpiry) bool {
		return e.Part != part || c.Now < e.CeremonyDueAt()
	})
}

// reportsAsCeremony reports whether ceremony_due covers e.
func (p *problems) reportsAsCeremony(e report.CAExpiry) bool {
	all := p.Keys.ceremony
	return p.View.CertifiedByCeremony(e.CA.Issuer) && slices.ContainsFunc(all.CAs, func(ca ExternalCA) bool {
		return ca.Instance.KID == e.CA.KID && !p.underRetiredRoot(all, ca) && len(p.ceremonyExpiries(ca, e.Part)) > 0
	})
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
