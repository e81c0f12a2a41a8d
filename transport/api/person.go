package api

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// selectedPrincipal returns the value of wire.HeaderPrincipal, or "" if the request has none.
func selectedPrincipal(r *http.Request) (string, error) {
	switch v := r.Header[wire.HeaderPrincipal]; {
	case len(v) == 0:
		return "", nil
	case len(v) > 1 || lifecycle.CheckPrincipalName(v[0]) != nil:
		return "", wire.Errorf(wire.Invalid, "header %s must be the name of one principal", wire.HeaderPrincipal)
	default:
		return v[0], nil
	}
}

// queriedPerson returns the person in wire.QueryPerson, or "" if the request has none.
func (c *call) queriedPerson() (lifecycle.PersonID, error) {
	if !c.query.Has(wire.QueryPerson) {
		return "", nil
	}
	return resolvePerson(c.snap.View, c.query.Get(wire.QueryPerson))
}

// resolvePerson parses NAME, PROVIDER/NAME or PROVIDER/sub/VALUE. It never guesses among several
// providers or people, because the result may select certificates to revoke.
func resolvePerson(v *state.View, text string) (lifecycle.PersonID, error) {
	provider, name, qualified := strings.Cut(text, "/")
	if !qualified {
		var providers []string
		for _, p := range v.IDPs() {
			if p.SSO != nil {
				providers = append(providers, p.Name)
			}
		}
		if len(providers) != 1 {
			return "", wire.Errorf(wire.Invalid, "%d identity providers have single sign-on, so specify the person as PROVIDER/NAME", len(providers)).WithHint("chancery idp list")
		}
		provider, name = providers[0], text
	}
	person, err := lifecycle.NewPersonID(provider, name)
	if sub := lifecycle.PersonSub(text); sub.Value() != "" {
		person, err = lifecycle.PersonID(sub), sub.Check()
	}
	if err != nil {
		return "", wire.Errorf(wire.Invalid, "%v", err)
	}
	if !v.KnowsSource(lifecycle.FromIDP.Of(provider)) {
		return "", wire.Errorf(wire.IDPNotFound, "there is no identity provider %q", provider).WithHint("chancery idp list")
	}
	return person, checkUnambiguous(v, person)
}

// checkUnambiguous rejects a name that several people have used, and a name that is known only in
// another letter case that may be significant.
func checkUnambiguous(v *state.View, person lifecycle.PersonID) error {
	subs := v.PeopleNamed(person)
	if len(subs) > 1 {
		var people []string
		for _, sub := range subs {
			people = append(people, describePerson(v, sub))
		}
		return wire.Errorf(wire.Invalid, "%d people have logged in as %s: %s", len(subs), person, abbreviate(people)).
			WithHint("look up the person's sub at the identity provider, and pass --person %s/sub/VALUE", person.Provider())
	}
	if p := v.IDP(person.Provider()); len(subs) == 1 || p != nil && p.PersonClaim() == "sub" {
		return nil
	}
	for _, known := range v.PersonNames(person.Provider()) {
		if strings.EqualFold(string(known.Person), string(person)) {
			return wire.Errorf(wire.Invalid, "no login of %s is recorded, but one of %s is", person, known.Person).
				WithHint("use that spelling or, for another person, pass --person %s/sub/VALUE", person.Provider())
		}
	}
	return nil
}

// describePerson returns a sub with the names under which that person has logged in.
func describePerson(v *state.View, sub lifecycle.PersonSub) string {
	var names []string
	for _, name := range v.NamesOf(sub) {
		names = append(names, name.Name())
	}
	return fmt.Sprintf("%s (%s)", sub, abbreviate(names))
}

// resolvePersonSource applies resolvePerson to a person's source, and returns other sources unchanged.
func resolvePersonSource(v *state.View, s lifecycle.Source) (lifecycle.Source, error) {
	if s.Kind() != lifecycle.FromPerson {
		return s, nil
	}
	person, err := resolvePerson(v, s.Name())
	return person.Source(), err
}

// limitKey returns the key under which the caller's requests and tunnels are limited. It prefers the sub,
// because a person may be able to take another's name.
func (c *call) limitKey() string {
	owner := c.caller.Owner()
	if owner.PersonSub != "" {
		return owner.Principal + ":" + string(owner.PersonSub)
	}
	return owner.String()
}
