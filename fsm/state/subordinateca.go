package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// checkContent checks the parts of a certificate that format 5 added.
func (x *tx) checkContent(is *lifecycle.Issuer, it *command.IssueItem) Outcome {
	name := it.Serial.String()
	if o := x.checkIssueFormat(it); !o.OK() {
		return o
	}
	p := x.Profile(it.Profile)
	switch {
	case it.Instance != "" && !it.CA: // the cluster's own keys ignore a profile's ca table
	case it.CA != (p != nil && p.CA != nil):
		return refuse(Conflict, name, "profile %s changed while the certificate was being issued: retry the request", it.Profile)
	case it.CA && is.PathLen <= p.CA.PathLen:
		return refuse(Invalid, name, "issuer %s has path length %d, which does not allow a CA with path length %d", is.Name, is.PathLen, p.CA.PathLen)
	}
	return Outcome{}
}

// checkIssueFormat rejects a certificate whose record needs a newer format than the cluster has.
func (r rows) checkIssueFormat(it *command.IssueItem) Outcome {
	if r.Cluster().Format >= command.Format5 {
		return Outcome{}
	}
	what := "this certificate"
	if max(len(it.DNS), len(it.IPs), len(it.URIs), len(it.Emails)) > lifecycle.MaxNamesInList {
		what = "a certificate with more than 64 names of one kind"
	} else if !it.CA && it.DN == "" && len(it.UPNs) == 0 {
		return Outcome{}
	}
	return r.requiresFormat5(it.Serial.String(), what)
}

// checkSubordinateRight checks the permission cert.issue_ca, or that the profile lists the requester.
// An ACME account or the key of an earlier certificate can exercise neither.
func (x *tx) checkSubordinateRight(c *lifecycle.Certificate) Outcome {
	p, token := x.principal(c.Requester), get[lifecycle.Token](x.hot, TableTokens, c.TokenID)
	isAdmin := func(g lifecycle.Grant) bool { return g.Role == lifecycle.Admin && g.Matches(c.Issuer) }
	profile := x.Profile(c.Profile)
	listed := profile != nil && profile.CA.Lists(p) // never before format 6
	if p == nil || !listed && !slices.ContainsFunc(p.Grants, isAdmin) || c.ByReplaced || token != nil && token.Account != nil {
		return refuse(Denied, c.Requester, "a CA certificate requires the credentials of an admin of %s", c.Issuer)
	}
	if why := x.SubordinateCADenial(p, c.Issuer); why != "" && !listed && x.Cluster().Format >= command.Format7 {
		return refuse(Denied, c.Requester, "%s", why)
	}
	return Outcome{}
}
