package reminder

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Owners returns the current owners of a key and a consumer. Either name may be empty.
func Owners(v *state.View, key lifecycle.KeyID, consumer string) (owners []string) {
	if c := v.Consumer(consumer); c != nil {
		owners = append(owners, c.Owner)
	}
	if k := v.Key(key); k != nil {
		owners = append(owners, k.Owner)
	}
	return distinct(owners)
}

// CertificateOwners returns the person and the principal that requested a certificate, that
// principal's team lead, and the owner of its issuer.
func CertificateOwners(v *state.View, c *lifecycle.Certificate) []string {
	return distinct(append([]string{string(c.Person), c.Requester, teamLead(v, c.Requester)}, Owners(v, c.Issuer, "")...))
}

// teamLead returns the creator of a team's service account if they still lead that team, and otherwise "".
func teamLead(v *state.View, principal string) string {
	account := v.Principal(principal)
	if account == nil {
		return ""
	}
	lead := v.Principal(account.Created.By)
	if !state.InTeamOf(lead, account) || lead.RevokedAt != 0 {
		return ""
	}
	return lead.Name
}

// CertificateName identifies a certificate by its first name and its serial number.
func CertificateName(c *lifecycle.Certificate, serial string) string {
	what := "certificate "
	if c.SSH() {
		what = "SSH certificate "
	}
	if names := slices.Concat(c.DNS, c.Hosts, c.Logins, c.Names()); len(names) > 0 {
		return what + serial + " for " + names[0]
	}
	return what + serial
}

// distinct omits empty and repeated names.
func distinct(names []string) (out []string) {
	for _, name := range names {
		if name != "" && !slices.Contains(out, name) {
			out = append(out, name)
		}
	}
	return out
}
