package idp

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// identifyPerson applies the rules for ID tokens to a token of a provider with single sign-on, and
// sets t.person and t.sub.
func (t *token) identifyPerson(audiences []string) (err error) {
	p, claim := t.idp, t.idp.SSO.PersonClaim
	// OpenID Connect Core, section 3.1.3.7: another client must not use its own tokens here.
	if party := t.claims.Text("azp"); party != p.Audience && (party != "" || len(audiences) > 1) {
		return fmt.Errorf("the token's authorized party (azp) is %.200q, but the client ID of %s is %q: run chancery login --sso %[2]s", party, p.Name, p.Audience)
	}
	if verified := t.claims.Values("email_verified"); len(verified) > 0 && !slices.Equal(verified, []string{"true"}) {
		if claim == lifecycle.EmailClaim {
			return fmt.Errorf("%s has not verified the email address %.80q: verify it there, then log in again", p.Name, t.claims.Text(claim))
		}
		delete(t.claims, lifecycle.EmailClaim) // its owner may have chosen it, so no rule or profile may use it
	}
	name := t.claims.Text(claim)
	if name == "" {
		return fmt.Errorf("the token has no claim %q to identify the person: run chancery idp add %s --replace with a --scope that provides it, or with another --person-claim (Entra ID needs preferred_username)", claim, p.Name)
	}
	if t.person, err = lifecycle.NewPersonID(p.Name, name); err != nil {
		return fmt.Errorf("claim %q of the token: %w", claim, err)
	}
	t.sub = lifecycle.NewPersonSub(p.Name, t.claims.Text("sub"))
	return nil
}

// AmbiguousError is returned if a person's token matches several principals and the request selects
// none of them.
type AmbiguousError struct {
	Person     lifecycle.PersonID
	Principals []string
}

func (e *AmbiguousError) Error() string {
	return fmt.Sprintf("%s can log in as several principals: %s", e.Person.Name(), strings.Join(e.Principals, ", "))
}

// selectPrincipal returns the principal as which a person acts. found are those that match the token,
// and requested is the person's choice, or "".
func selectPrincipal(t *token, found []*lifecycle.Principal, requested string) (*lifecycle.Principal, error) {
	names := principalNames(found)
	switch i := slices.Index(names, requested); {
	case i >= 0:
		return found[i], nil
	case len(found) == 0:
		return nil, fmt.Errorf("no principal matches the login of %s at %s%s: an admin can run chancery principal grant NAME --jwt '%.300s'", t.person.Name(), t.idp.Name, t.missingClaimsNote(requested), suggestRule(t))
	case requested != "":
		return nil, fmt.Errorf("%s cannot log in as %.80q%s, only as %s", t.person.Name(), requested, t.missingClaimsNote(requested), strings.Join(names, ", "))
	case len(found) > 1:
		return nil, &AmbiguousError{Person: t.person, Principals: names}
	}
	return found[0], nil
}

// missingClaimsNote explains why a token may lack the claims that a rule requires. Entra ID replaces
// more than 200 groups by a reference. A saved login always requests its principal.
func (t *token) missingClaimsNote(requested string) string {
	switch {
	case len(t.claims.Values("_claim_names.groups")) > 0:
		return " (the token has _claim_names in place of too many groups; make the provider send only the groups assigned to the application)"
	case requested != "":
		return " (if this worked before, run chancery login again: some providers omit claims such as groups when they refresh a token)"
	}
	return ""
}

func principalNames(principals []*lifecycle.Principal) (names []string) {
	for _, p := range principals {
		names = append(names, p.Name)
	}
	return names
}
