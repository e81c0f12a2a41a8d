package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Status presents the late renewals of report.CAExpiries, and works out no date of its own. Those of
// an imported CA are in importProblems, those of an offline kit in ceremony_due, and the rest here.

// expiringChains reports the late renewals of CAs. They are problems if new certificates depend on
// them. The others are notices, because the cluster cannot tell whether verifiers still need them.
func (p *problems) expiringChains(asProblems bool) {
	late, err := report.CAExpiries(p.View, p.Now)
	if err != nil && !asProblems {
		p.found = append(p.found, Finding{Topic: AboutCluster, Problem: Problem{Code: codeChainExpiring, Hint: "chancery report renewals",
			Message: "this node cannot read the former certificates of a CA, so their expiry is unknown"}})
	}
	late = slices.DeleteFunc(late, func(e report.CAExpiry) bool { return p.Now < e.LateAt })
	slices.SortStableFunc(late, func(a, b report.CAExpiry) int { return cmp.Compare(a.Due, b.Due) })

	var reported, others []report.CAExpiry
	for _, e := range late {
		switch {
		case p.reportsAsImported(e) || p.reportsAsCeremony(e):
			reported = append(reported, e)
		case e.Kind == report.RenewRoot && e.CA.IsRoot() && p.Now <= e.Due:
			reported = append(reported, e)
			if !asProblems {
				p.record(p.rootExpiring(e), e.Name, "")
			}
		default:
			others = append(others, e)
		}
	}
	// A CA that expires with its parent comes last, because the parent's finding covers it.
	slices.SortStableFunc(others, func(a, b report.CAExpiry) int {
		return cmp.Or(cmp.Compare(a.Due, b.Due), cmp.Compare(len(p.View.CAChain(a.CA)), len(p.View.CAChain(b.CA))))
	})
	for _, stopsIssuance := range []bool{true, false} {
		seen := map[string]bool{} // the first date of an issuer stands for its other key pairs
		for _, e := range others {
			issuer := p.issuerDependingOn(e)
			if (issuer != "") != stopsIssuance || seen[e.Name] || p.hasSameDate(reported, e) {
				continue
			}
			seen[e.Name] = true
			reported = append(reported, e)
			cannotIssue := stopsIssuance && p.Now > e.Due && !p.hasWorkingKeyPair(issuer) // issuer_cannot_issue has taken over
			if stopsIssuance == asProblems && !cannotIssue {
				p.record(p.chainExpiring(e, issuer), e.Name, "")
			}
		}
	}
}

// hasSameDate reports whether one of reported has the date of e, and concerns its issuer or a CA above it.
func (c Cluster) hasSameDate(reported []report.CAExpiry, e report.CAExpiry) bool {
	return slices.ContainsFunc(reported, func(other report.CAExpiry) bool {
		if other.Due != e.Due {
			return false
		}
		crossSigner := e.Part == report.CrossCertificate && other.CA.Issuer == e.CA.CrossSigner
		return other.Name == e.Name || crossSigner || slices.Contains(c.View.CAChain(e.CA), other.CA)
	})
}

// issuerDependingOn returns an issuer that soon stops issuing because of e, preferably its own, or "".
func (c Cluster) issuerDependingOn(e report.CAExpiry) lifecycle.KeyID {
	soon := c.Now.Add(expiryNotice) >= e.Due // what waits for a ceremony is late months earlier
	if !soon || !isCurrentCertificate(e) {
		return ""
	}
	if c.issues(e.CA) {
		return e.CA.Issuer
	}
	for _, below := range c.View.CACerts("") {
		if c.issues(below) && slices.Contains(c.View.CAChain(below), e.CA) {
			return below.Issuer
		}
	}
	return ""
}

// isCurrentCertificate reports whether e is a certificate of the chain that new certificates get.
func isCurrentCertificate(e report.CAExpiry) bool {
	return e.Part == report.OwnCertificate || e.Part == report.OutsideCA || e.Part == report.OutsideRoot
}

// issues reports whether ca is a key pair of an active version that is neither revoked nor lost.
func (c Cluster) issues(ca *lifecycle.CACert) bool {
	return c.View.Key(ca.Issuer).Active == ca.Version && c.DistrustedAt(ca) == 0 && len(c.issuingHolders(ca).Remaining()) > 0
}

// rootExpiring describes a root of the cluster whose copies in trust stores expire soon.
func (c Cluster) rootExpiring(e report.CAExpiry) Problem {
	what := "the certificate"
	if e.Part == report.EarlierRoot {
		what = "an earlier certificate"
	}
	return Problem{Code: codeRootExpiring, Key: e.CA.Issuer, Deadline: e.Due, Hint: e.Action,
		Message: fmt.Sprintf("%s of root %s expires %s: verifiers without a newer one then reject every certificate below it", what, caName(e.CA), c.countdown(e.Due))}
}

// chainExpiring describes any other late renewal. dependent is the result of issuerDependingOn.
func (c Cluster) chainExpiring(e report.CAExpiry, dependent lifecycle.KeyID) Problem {
	name := fmt.Sprintf("%s version %d", e.Name, e.CA.Version)
	var what string
	effect := "verifiers then reject the certificates below it"
	switch e.Part {
	case report.OwnCertificate, report.EarlierRoot:
		what = "the CA certificate of " + name
	case report.OutsideCA:
		what = fmt.Sprintf("the CA %s above %s", e.ID, name)
	case report.OutsideRoot:
		what = fmt.Sprintf("the root %s above %s", e.ID, name)
	case report.CrossCertificate:
		what = "the cross-certificate of " + name
		effect = "verifiers that trust only the other root then reject the certificates below it"
	case report.FormerRoot:
		what = fmt.Sprintf("the former root %s of %s", e.ID, name)
		effect = "verifiers without a newer root then reject its certificates"
	case report.ParentCRL, report.FormerParentCRL:
		what = fmt.Sprintf("the imported CRL of %s, which has certified %s,", e.ID, name)
		effect = "verifiers that check CRLs then reject the certificates that came with that chain"
	}
	p := Problem{Code: codeChainExpiring, Key: e.CA.Issuer, Deadline: e.Due, Hint: e.Action}
	if dependent != "" {
		effect += fmt.Sprintf(", and %s stops issuing", dependent)
	}
	if dependent != "" && dependent != e.CA.Issuer {
		p.Hint = alternatives(fmt.Sprintf("if %s has a newer version: chancery key rotate %s", e.Name, dependent), p.Hint)
	}
	p.Message = what + " " + c.expiry(e.Due)
	if c.Now <= e.Due {
		p.Message += ": " + effect
	} else if dependent != "" {
		p.Message += fmt.Sprintf(": %s issues only with its key pairs that have another chain, and not with those that depend on %s", dependent, caName(e.CA))
	}
	return p
}
