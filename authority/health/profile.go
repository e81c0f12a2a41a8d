package health

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
)

// identityProviders reports providers and stored token rules that admit no token.
func (p *problems) identityProviders() {
	providers := p.View.IDPs()
	if len(providers) == 0 {
		return
	}
	for _, provider := range providers {
		if len(provider.PublicKeys()) == 0 {
			p.add(warning, codeIDPNoKeys, provider.Name, "check the source of its keys: chancery idp show "+provider.Name,
				"identity provider %s has withdrawn all its keys, so its tokens are rejected", provider.Name)
		}
	}
	for _, principal := range p.View.Principals() {
		if principal.RevokedAt == 0 {
			p.tokenRules(principal)
		}
	}
}

func (p *problems) tokenRules(principal *lifecycle.Principal) {
	for n, rule := range principal.Identities {
		provider := p.View.IDP(rule.IDP)
		if provider == nil || !rule.LacksTenant(provider.Issuer) || slices.ContainsFunc(principal.Identities[:n], rule.Same) {
			continue
		}
		repaired := rule.WithTenant(provider.Issuer, "<ID>")
		hint := fmt.Sprintf("chancery principal ungrant %[1]s --jwt %[2]s && chancery principal grant %[1]s --jwt %[3]s",
			principal.Name, shell.QuoteAlways(rule.String()), shell.QuoteAlways(repaired.String()))
		p.add(warning, codeJWTRuleInvalid, principal.Name, hint,
			"rule '%s' of %s is ignored because it does not restrict the repository or owner: replace it, using your %s for <ID>",
			rule, principal.Name, repaired.Claims[0].Name)
	}
}

const restrictPurposes = `list the purposes that its certificates need, for example: chancery profile show %[1]s -o json | jq '.terms.extended_usage = [%[2]s]' | chancery profile set %[1]s --file -`

// profiles reports stored profiles that refuse every requester or allow any purpose.
func (p *problems) profiles() {
	const repair = `chancery profile show %[1]s -o json | jq '.terms.names = [{requester: "role:admin"}, {requester: "role:operator"}]' | chancery profile set %[1]s --file -`
	for _, profile := range p.View.Profiles() {
		if compose.AllowsAnyPurpose(&profile.ProfileTerms) && !profile.Disabled() {
			p.add(warning, ProfileAnyPurpose, profile.Name, fmt.Sprintf(restrictPurposes, profile.Name, `"serverAuth"`),
				"profile %s issues certificates without an extended key usage, which verifiers accept for any purpose, including code signing", profile.Name)
		}
		if pki.LacksRules(&profile.ProfileTerms) {
			p.add(warning, codeProfileInvalid, profile.Name, fmt.Sprintf(repair, profile.Name),
				"profile %s has no rules, so every request and renewal is refused: add a rule for each requester that may use it", profile.Name)
		}
	}
}
