package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/deprecated"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	codeVaultRoleUnknown    Code = "vault_role_unknown"
	codeJWTClaimsDeprecated Code = "jwt_claims_deprecated"
	codeDeprecatedUnlisted  Code = "deprecated_requests_unlisted"
)

// deprecatedRequests reports the callers whose requests will be refused or changed once the format is raised.
func (p *problems) deprecatedRequests() {
	if p.Known.Deprecated == nil || !deprecated.Allowed(p.View) {
		return
	}
	lastAt := map[deprecated.Request]lifecycle.Instant{}
	var unlisted []string
	for _, n := range p.Members() {
		report, ok := p.Known.Deprecated[n.ID]
		if !ok || report.Incomplete {
			unlisted = append(unlisted, n.Name)
		}
		for _, r := range report.Records {
			lastAt[r.Request] = max(lastAt[r.Request], r.LastAt)
		}
	}
	requests := slices.SortedFunc(maps.Keys(lastAt), func(a, b deprecated.Request) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Key, b.Key), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Caller, b.Caller))
	})
	for _, r := range requests {
		if p.mayName(r.Key) {
			p.deprecatedRequest(r, lastAt[r])
		}
	}
	if len(unlisted) > 0 {
		p.add(warning, codeDeprecatedUnlisted, "", "once every node is upgraded and running, and the listed callers are fixed, run chancery status again",
			"some requests that will be refused once the format is raised may be missing: there is no complete list from %s", strings.Join(unlisted, ", "))
	}
}

func (p *problems) deprecatedRequest(r deprecated.Request, lastAt lifecycle.Instant) {
	switch r.Kind {
	case deprecated.UnknownSSHRole:
		profile := fmt.Sprintf("%s-%s", r.Key, r.Name)
		if p.hasSSHProfile(profile) || p.hasSSHProfile(r.Name) {
			return
		}
		p.add(warning, codeVaultRoleUnknown, r.Caller, "create the role's profile: chancery profile set "+profile+" --file FILE",
			"%s last used the Vault role %s of the SSH key %s at %s; it has no profile, so it is refused once the format is raised", r.Caller, r.Name, r.Key, lastAt)
	case deprecated.ClaimName:
		p.add(warning, codeJWTClaimsDeprecated, r.Caller, "rename the claim in that client",
			"%s last had %s sign the claim %q at %s; it differs from a registered claim only by case, so it is refused once the format is raised", r.Caller, r.Key, r.Name, lastAt)
	case deprecated.ClaimType:
		p.add(warning, codeJWTClaimsDeprecated, r.Caller, "send the claim as a string",
			"%s last had %s sign a claim %q that is not a string at %s; that is refused once the format is raised", r.Caller, r.Key, r.Name, lastAt)
	case deprecated.LaterExpiry:
		p.add(warning, codeJWTClaimsDeprecated, r.Caller, "to keep the later expiry, remove the TTL from that client's requests",
			"%s last had %s sign an exp beyond the requested TTL at %s; the TTL shortens such a JWT once the format is raised", r.Caller, r.Key, lastAt)
	}
}

func (p *problems) hasSSHProfile(name string) bool {
	stored := p.View.Profile(name)
	return stored != nil && (&pki.Profile{Terms: stored.ProfileTerms}).ForSSH()
}
