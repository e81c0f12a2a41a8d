package health

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/shell"
)

const teamsGuide = "docs/guides/teams.md#give-a-team-its-own-ca"

// Notices returns the findings that must not fail a monitoring check, such as CAs, profiles and rules
// that give a team more than it should have. They may be intended.
func (s Status) Notices() []Finding {
	p := &problems{Status: s}
	p.run(AboutCertificates, p.delegatedProfiles, p.certificateNotices)
	p.run(AboutPrincipals, p.teamCAs, p.teamHeldKeys, p.teamRules, p.deprecatedRequests)
	p.run(AboutCluster, func() { p.unconfirmedKeys(false) })
	p.run(AboutCluster, p.flappingLinks, p.missingRegions, p.regionLosses, p.leaderRegions)
	p.run(AboutCluster, func() { p.slowDisks(false) })
	p.run(AboutCluster, p.slowKeyStores)
	p.run(AboutConsumers, func() { p.consumerTokens(false) }, p.suspendedTestIdentities)
	p.found = append(p.found, s.ProbeNotices()...)
	p.run(AboutIssuer, p.retiredRoots, p.pendingRootMoves, p.narrowedRoots, p.unenforcedLimits, func() { p.expiringChains(false) }, func() { p.unlistedCAs(false) })
	p.run(AboutKey, func() { p.kitEscrow(true) }, p.revokedByRecovery)
	return append(p.found, s.Keys.notices...)
}

// DelegationWarning describes a profile that gives non-admins a CA for any purpose, or returns "".
func DelegationWarning(name string, t *lifecycle.ProfileTerms) string {
	if t.CA == nil || len(t.CA.Requesters) == 0 || len(t.ExtendedUsage) > 0 {
		return ""
	}
	return fmt.Sprintf("profile %s gives %s a CA without extended_usage, which can certify any purpose, including code signing", name, shortList(slices.Clone(t.CA.Requesters)))
}

func (p *problems) delegatedProfiles() {
	for _, profile := range p.View.Profiles() {
		if text := DelegationWarning(profile.Name, &profile.ProfileTerms); text != "" && !profile.Disabled() {
			p.add(warning, ProfileAnyPurpose, profile.Name, fmt.Sprintf(restrictPurposes, profile.Name, `"serverAuth", "clientAuth"`), "%s", text)
		}
	}
}

// teamCAs reports the CAs that a role on only some keys controls, unless their chain confines them.
func (p *problems) teamCAs() {
	scoped := slices.DeleteFunc(p.View.Principals(), func(who *lifecycle.Principal) bool {
		return permission.Decide(who, permission.KeyRotate, "").Allowed || !slices.ContainsFunc(who.Grants, func(g lifecycle.Grant) bool {
			return g.Role == lifecycle.Admin || g.Role == lifecycle.Operator
		})
	})
	for _, is := range p.View.Issuers() {
		owners := controllers(scoped, is.Name)
		switch teamMade := p.View.InTeamHierarchy(is.Name); {
		case is.Kind == lifecycle.RootIssuer:
			if teamMade {
				owners = append(owners, is.Created.By)
			}
			if len(owners) > 0 && slices.ContainsFunc(p.View.CACerts(is.Name), func(ca *lifecycle.CACert) bool { return p.View.CATrusted(ca, p.Now) }) {
				p.add(warning, codeTeamRoot, string(is.Name), "give verifiers only the roots that they need: chancery issuer show ISSUER --roots FILE",
					"root %s is in /roots.pem, so verifiers that load that file trust %s, who is not an admin of all keys", is.Name, shortList(owners))
			}
		case len(owners) == 0, teamMade && !p.View.BelowExternalRoot(is.Name): // team_root covers the latter
		default:
			if excess := p.unconfined(is); len(excess) > 0 {
				p.add(warning, codeTeamCAUnconfined, string(is.Name), "limit it with chancery issuer set "+string(is.Name)+": "+teamsGuide,
					"%s can use issuer %s to certify %s", shortList(owners), is.Name, strings.Join(excess, ", and "))
			}
		}
	}
}

// controllers returns the principals that administer an issuer, or operate it and sign with it. The
// built-in profiles allow them every name.
func controllers(among []*lifecycle.Principal, issuer lifecycle.KeyID) (names []string) {
	for _, who := range among {
		if permission.Decide(who, permission.IssuerEdit, issuer).Allowed || permission.Decide(who, permission.KeyRotate, issuer).Allowed && who.SignsWith(issuer) {
			names = append(names, who.Name)
		}
	}
	return names
}

// unconfined describes what an issuer can certify beyond a team's own names and purposes.
func (p *problems) unconfined(is *lifecycle.Issuer) (excess []string) {
	var unlimited, clusterNames []string
	for _, chain := range p.issuingScopes(is) {
		kinds, names := chain[0].Unlimited(), slices.Clone(p.View.Cluster().Settings.TLSNames)
		for _, link := range chain {
			open := link.Unlimited()
			kinds = slices.DeleteFunc(kinds, func(kind string) bool { return !slices.Contains(open, kind) })
			names = slices.DeleteFunc(names, func(name string) bool { return net.ParseIP(name) != nil || !link.PermitsDNS(name) })
		}
		unlimited, clusterNames = append(unlimited, kinds...), append(clusterNames, names...)
	}
	if slices.Sort(unlimited); len(unlimited) > 0 {
		excess = append(excess, "any "+strings.Join(slices.Compact(unlimited), ", "))
	}
	if len(clusterNames) > 0 {
		excess = append(excess, "the cluster's own name "+clusterNames[0])
	}
	return excess
}

// issuingScopes returns the chain of each CA key that issues or is about to, its own scope first. For
// an external issuer without a certificate, it returns what its parent will be asked to sign.
func (p *problems) issuingScopes(is *lifecycle.Issuer) (chains [][]pki.CAScope) {
	cas := p.View.CACerts(is.Name)
	if len(cas) == 0 && is.Kind == lifecycle.ExternalIssuer {
		return [][]pki.CAScope{{pki.ScopeOfTerms(&is.IssuerTerms)}}
	}
	for _, ca := range cas {
		if !p.View.CATrusted(ca, p.Now) || p.View.Version(ca.Issuer, ca.Version).State == lifecycle.Deactivated {
			continue
		}
		found, err := calimits.Graph{View: p.View, Now: p.Now}.Chains(ca)
		if err != nil {
			chains = append(chains, []pki.CAScope{{}}) // an unreadable chain limits nothing
			continue
		}
		var chain []pki.CAScope
		for _, cert := range found[0].Certificates() {
			chain = append(chain, pki.ScopeOf(cert))
		}
		if p.View.EnforcesLimitSettings() {
			for _, link := range p.View.CAChain(ca) {
				chain = append(chain, pki.ScopeOfTerms(&p.View.Issuer(link.Issuer).IssuerTerms))
			}
		}
		chains = append(chains, chain)
	}
	return chains
}

// teamHeldKeys reports CA keys below an external root that a principal other than an admin of all keys
// supplied, or gave an escrow key. Earlier releases allowed that.
func (p *problems) teamHeldKeys() {
	for _, is := range p.View.Issuers() {
		if !p.View.BelowExternalRoot(is.Name) {
			continue
		}
		var escrow []byte
		var chosenBy string
		for _, ver := range p.View.Versions(is.Name) {
			shared := ver.Shared
			if shared == nil {
				continue
			}
			if !bytes.Equal(shared.EscrowKey, escrow) {
				escrow, chosenBy = shared.EscrowKey, ver.Created.By
			}
			hint := fmt.Sprintf("unless you trust that principal with the key: chancery key rotate %[1]s --custody shared --escrow FILE, then chancery key revoke %[1]s --version %d --reason superseded --distrust", is.Name, ver.Number)
			switch {
			case ver.Distrusts():
			case shared.Provenance.External() && p.isScoped(ver.Created.By):
				p.add(warning, codeTeamHoldsKey, string(is.Name), hint, "%s, who is not an admin of all keys, supplied the private key of %s version %d", ver.Created.By, is.Name, ver.Number)
			case escrow != nil && p.isScoped(chosenBy) && !p.isKitEscrow(shared.EscrowKeyHash()):
				p.add(warning, codeTeamHoldsKey, string(is.Name), hint, "%s, who is not an admin of all keys, chose the escrow key %s, which decrypts %s version %d",
					chosenBy, shared.EscrowKeyHash(), is.Name, ver.Number)
			}
		}
	}
}

// isKitEscrow reports whether hash identifies the escrow key of the cluster's kit, or of a former one.
func (p *problems) isKitEscrow(hash string) bool {
	c := p.View.Cluster()
	return (c.Kit != nil && c.Kit.EscrowKeySHA256 == hash) || slices.Contains(c.FormerKitEscrow, hash)
}

// isScoped reports whether name is a current or revoked principal without the admin role on all keys.
func (p *problems) isScoped(name string) bool {
	who := p.View.Principal(name)
	return who != nil && !slices.Contains(who.Grants, lifecycle.Grant{Role: lifecycle.Admin, Keys: "*"})
}

// teamRules reports a team's token rules that also match the tokens of a principal outside the team.
func (p *problems) teamRules() {
	all := p.View.Principals()
	for _, account := range all {
		if account.Team == "" || account.RevokedAt != 0 {
			continue
		}
		for _, rule := range account.Identities {
			var others []string
			for _, other := range all {
				if other.RevokedAt == 0 && other.Team != account.Team && p.View.RuleMeets(rule, other.Identities) {
					others = append(others, other.Name)
				}
			}
			if len(others) > 0 {
				p.add(warning, codeJWTRuleOverlap, account.Name, fmt.Sprintf("narrow or remove it: chancery principal ungrant %s --jwt %s", account.Name, shell.QuoteAlways(rule.String())),
					"rule '%s' of the team account %s can match tokens of %s, which are then rejected as ambiguous", rule, account.Name, shortList(others))
			}
		}
	}
}
