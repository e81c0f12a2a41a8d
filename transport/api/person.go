package api

import (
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

// resolvePerson parses PROVIDER/NAME or NAME. It never guesses among several providers, because the
// result may select certificates to revoke.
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
	if err != nil {
		return "", wire.Errorf(wire.Invalid, "%v", err)
	}
	if !v.KnowsSource(lifecycle.FromIDP.Of(provider)) {
		return "", wire.Errorf(wire.IDPNotFound, "there is no identity provider %q", provider).WithHint("chancery idp list")
	}
	return person, nil
}

// resolvePersonSource applies resolvePerson to a person's source, and returns other sources unchanged.
func resolvePersonSource(v *state.View, s lifecycle.Source) (lifecycle.Source, error) {
	if s.Kind() != lifecycle.FromPerson {
		return s, nil
	}
	person, err := resolvePerson(v, s.Name())
	return person.Source(), err
}
