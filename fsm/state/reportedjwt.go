package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A JWT rule can be registered again after a compromise, because its workload needs it. The JWTs that
// matched it until the report stay invalid, whichever rule, principal or provider name accepts them now.

// A JWTLogin is a verified JWT and the principal that it matches.
type JWTLogin struct {
	Principal string
	Provider  string
	Rule      lifecycle.Source // that matched
	Claims    lifecycle.TokenClaims
	Person    lifecycle.PersonID
	PersonSub lifecycle.PersonSub

	// EarliestIssue allows for clock skew. It is negative if the JWT has no claim iat.
	EarliestIssue lifecycle.Instant
}

// JWTRevoked reports whether a JWT may have been issued before its rule, its person or its provider was
// reported as compromised.
func (v *View) JWTRevoked(login JWTLogin) bool {
	p, provider := v.Principal(login.Principal), v.IDP(login.Provider)
	if p == nil || provider == nil {
		return true
	}
	for _, name := range v.providerNames(provider, login.EarliestIssue >= 0) {
		for _, report := range v.reportsAtProvider(name, login) {
			if v.coversProvider(report, name, provider) && v.coversJWT(report, p, login) {
				return true
			}
		}
	}
	return false
}

// providerNames returns the names under which a provider's issuer is or was registered. Formats before 8
// did not record the issuer of a removed provider; withUnknown includes those.
func (v *View) providerNames(provider *lifecycle.IDP, withUnknown bool) (names []string) {
	for _, other := range v.IDPs() {
		if other.Issuer == provider.Issuer {
			names = append(names, other.Name)
		}
	}
	for _, row := range list[lifecycle.RevokedSource](v.hot, TableRevokedSources, string(lifecycle.FromIDP.Of(""))) {
		sameIssuer := withUnknown
		if row.Removed != nil {
			sameIssuer = row.Removed.Issuer == provider.Issuer
		}
		if sameIssuer && !slices.Contains(names, row.Source.Name()) {
			names = append(names, row.Source.Name())
		}
	}
	return names
}

// reportsAtProvider returns the reports of a provider, of its rules, and of the login's person there.
func (v *View) reportsAtProvider(name string, login JWTLogin) []*lifecycle.RevokedSource {
	sources := []lifecycle.Source{lifecycle.FromIDP.Of(name)}
	for _, s := range v.PersonSources(login.Person, login.PersonSub) {
		_, person, _ := strings.Cut(s.Name(), "/")
		sources = append(sources, lifecycle.FromPerson.Of(name+"/"+person))
	}
	found := v.reports(lifecycle.FromJWTRule.Of(name + "/"))
	for _, s := range sources {
		if row := get[lifecycle.RevokedSource](v.hot, TableRevokedSources, string(s)); row != nil && row.At != 0 {
			found = append(found, row)
		}
	}
	return found
}

// coversProvider reports whether a report at the named provider applies to p. Unless it is about a person,
// it spares another provider that already existed, because unrelated Kubernetes clusters often have the
// same issuer.
func (r rows) coversProvider(report *lifecycle.RevokedSource, name string, p *lifecycle.IDP) bool {
	addedSince := p.Created.At > report.FirstReport() || p.Created.Index > r.reportIndex(report)
	return p.Name == name || addedSince || report.Source.Kind() == lifecycle.FromPerson
}

// reportIndex returns the log index after which a principal or provider counts as newer than a report.
// Before format 8, repeating a report erased its first time, so the rule's removal stands in for that.
func (r rows) reportIndex(report *lifecycle.RevokedSource) uint64 {
	removal := get[lifecycle.RevokedSource](r.hot, TableRevokedSources, string(report.Source.Credential()))
	if removal == nil || (report.Enforced && report.Reported != nil) {
		return report.Rev
	}
	return min(removal.Rev, report.Rev)
}

func (v *View) coversJWT(report *lifecycle.RevokedSource, p *lifecycle.Principal, login JWTLogin) bool {
	if login.EarliestIssue > report.At {
		return false
	}
	if report.Source.Kind() != lifecycle.FromJWTRule {
		return true
	}
	// A team lead must not keep others logged out by reporting a former rule again and again.
	holder := v.Principal(report.Holder())
	otherTeam := holder != nil && holder.Team != "" && holder.Team != p.Team
	if otherTeam && login.EarliestIssue > report.FirstReport() {
		return false
	}
	if report.Source.Credential() == login.Rule {
		return true
	}
	if rule := v.removedRule(report.Source); rule != nil {
		return rule.MatchesToken(login.Claims)
	}
	// Formats before 8 recorded only the rule's hash, so any rule that was added since may be a wider
	// one. That suspicion would never end for a JWT without iat.
	changedSince := p.Rev > v.reportIndex(report) || p.Created.At > report.FirstReport()
	return report.Holder() == p.Name || (changedSince && login.EarliestIssue >= 0)
}

// removedRule returns the claims of a rule, or nil unless it was removed in format 8 or later.
func (v *View) removedRule(rule lifecycle.Source) *lifecycle.Identity {
	for _, s := range []lifecycle.Source{rule, rule.Credential()} {
		row := get[lifecycle.RevokedSource](v.hot, TableRevokedSources, string(s))
		if row == nil {
			continue
		}
		if detail := cmp.Or(row.Reported, row.Removed); detail != nil && detail.Rule != nil {
			return detail.Rule
		}
	}
	return nil
}

// MayMatchOtherRules reports whether a source is a JWT rule whose claims were not recorded, while another
// principal has a different rule at its provider. That rule may then accept the reported JWTs.
func (v *View) MayMatchOtherRules(s lifecycle.Source) bool {
	if s.Kind() != lifecycle.FromJWTRule || v.removedRule(s) != nil {
		return false
	}
	provider, _, _ := strings.Cut(s.Name(), "/")
	differs := func(rule lifecycle.Identity) bool { return rule.IDP == provider && rule.Source() != s.Credential() }
	return slices.ContainsFunc(v.Principals(), func(p *lifecycle.Principal) bool {
		return p.RevokedAt == 0 && p.Name != s.Principal() && slices.ContainsFunc(p.Identities, differs)
	})
}

// MayShareKeys reports whether a source is a reported provider whose keys were not recorded, while
// another provider exists. That one may have them.
func (v *View) MayShareKeys(s lifecycle.Source) bool {
	report := get[lifecycle.RevokedSource](v.hot, TableRevokedSources, string(s))
	return s.Kind() == lifecycle.FromIDP && report != nil && report.Reported == nil && len(v.IDPs()) > 0
}

// ProviderKeyBlocked reports whether a key belonged to an identity provider that was reported as
// compromised. Its thief can sign JWTs with any date. Another provider that already had the key can use it
// until its keys change.
func (r rows) ProviderKeyBlocked(p *lifecycle.IDP, key lifecycle.IDPKey) bool {
	return slices.ContainsFunc(r.reports(lifecycle.FromIDP.Of("")), func(report *lifecycle.RevokedSource) bool {
		covered := r.coversProvider(report, report.Source.Name(), p) || p.KeysAt > report.FirstReport()
		return covered && slices.Contains(report.Reported.Keys(), hashSPKI(key.SPKI))
	})
}

// hasOnlyBlockedKeys reports whether p, which may be nil, has keys and all of them are blocked.
func (r rows) hasOnlyBlockedKeys(p *lifecycle.IDP) bool {
	if p == nil || len(p.PublicKeys()) == 0 {
		return false
	}
	return !slices.ContainsFunc(p.PublicKeys(), func(key lifecycle.IDPKey) bool { return !r.ProviderKeyBlocked(p, key) })
}

// providerKeys returns the keys of p, which may be nil.
func providerKeys(p *lifecycle.IDP) (keys []publicKey) {
	if p == nil {
		return nil
	}
	for _, key := range p.PublicKeys() {
		keys = append(keys, keyFromHash(hashSPKI(key.SPKI)))
	}
	return keys
}
