package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Derived lists the credentials obtained with some sources, directly or through tokens.
type Derived struct {
	// Sources has those sources, followed by the credentials of the principals among them, the other
	// IDs of the people among them, and Tokens.
	Sources []lifecycle.Source
	// Tokens has API tokens, console sessions and ACME accounts, including expired and revoked ones.
	Tokens []*lifecycle.Token
	// JoinTokens has the unused ones that have not expired.
	JoinTokens []*lifecycle.JoinToken

	known   map[lifecycle.Source]bool
	people  personSet
	holders holderMap
}

// Includes reports whether s is one of d.Sources, or is covered by one: a JWT rule by its provider, and
// a principal's use of a credential by the credential or the principal.
func (d *Derived) Includes(s lifecycle.Source) bool {
	return d.known[s] || d.known[s.Provider()] ||
		s.Principal() != "" && (d.known[s.Credential()] || d.known[lifecycle.FromPrincipal.Of(s.Principal())])
}

// IncludesPerson reports whether d.Sources select the person in a row. sub may be "".
func (d *Derived) IncludesPerson(p lifecycle.PersonID, sub lifecycle.PersonSub) bool {
	return d.people.has(p, sub)
}

// includesCaller reports whether d.Sources select what a principal obtained with a credential.
func (d *Derived) includesCaller(principal string, credential lifecycle.Source) bool {
	return d.Includes(credential.UsedBy(principal)) || d.known[lifecycle.FromPrincipal.Of(principal)]
}

// isDerived reports whether a certificate was obtained with one of d.Sources. One whose record was
// altered may stem from any source.
func (r rows) isDerived(c *lifecycle.Certificate, d *Derived) bool {
	return c.SourceBinding == lifecycle.SourceAltered || d.IncludesPerson(c.Person, c.PersonSub) ||
		slices.ContainsFunc(r.SourcesOf(c), func(s lifecycle.Source) bool { return d.Includes(s.UsedBy(c.Requester)) })
}

func (d *Derived) add(s lifecycle.Source) bool {
	if d.known[s] {
		return false
	}
	d.known[s], d.Sources = true, append(d.Sources, s)
	return true
}

func (d *Derived) addToken(t *lifecycle.Token) {
	if d.add(lifecycle.FromToken.Of(t.ID)) {
		d.Tokens = append(d.Tokens, t)
	}
}

// DerivedFrom returns what was derived from the sources.
func (v *View) DerivedFrom(sources ...lifecycle.Source) *Derived {
	return derivedFrom(v.hot, v.Clock(), sources)
}

func derivedFrom(h *hot, now lifecycle.Instant, sources []lifecycle.Source) *Derived {
	r := rows{h}
	d := &Derived{known: map[lifecycle.Source]bool{}, people: personSet{rows: r}, holders: r.credentialHolders()}
	for _, s := range sources {
		d.add(s)
	}
	for _, s := range sources {
		d.addEquivalents(r, s)
	}
	children := map[lifecycle.Source][]*lifecycle.Token{}
	ascend(h, TableTokens, "", func(t *lifecycle.Token) bool {
		parents := append(d.holders.usesBy(t), t.Source.Credential(), t.Source.Provider(), lifecycle.FromPrincipal.Of(t.Principal), lifecycle.FromPrincipal.Of(t.Created.By))
		for _, parent := range parents {
			children[parent] = append(children[parent], t)
		}
		if d.IncludesPerson(t.Person, t.PersonSub) {
			d.addToken(t)
		}
		return true
	})
	for i := 0; i < len(d.Sources); i++ { // the loop appends
		for _, t := range children[d.Sources[i]] {
			d.addToken(t)
		}
	}
	for _, t := range list[lifecycle.JoinToken](h, TableJoinTokens, "") {
		if t.UsedBy == "" && now <= t.ExpiresAt && (d.includesCaller(t.Created.By, t.Source) || d.IncludesPerson(t.Person, t.PersonSub)) {
			d.JoinTokens = append(d.JoinTokens, t)
		}
	}
	return d
}

// addEquivalents adds a principal's uses of its credentials, or the other IDs of a person.
func (d *Derived) addEquivalents(r rows, s lifecycle.Source) {
	if p := get[lifecycle.Principal](r.hot, TablePrincipals, s.Name()); p != nil && s.Kind() == lifecycle.FromPrincipal {
		for _, credential := range r.credentialsEver(p) {
			d.add(credential.UsedBy(p.Name))
		}
	}
	if s.Kind() != lifecycle.FromPerson {
		return
	}
	d.people.add(s.Name())
	if lifecycle.PersonSub(s.Name()).Value() == "" {
		for _, equivalent := range r.PersonSources(lifecycle.PersonID(s.Name()), "") {
			d.add(equivalent)
		}
	}
}
