package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// derivedInFormat6 is derivedFrom as Apply has it in format 6. It ignores which principal used a
// credential, and matches people by their exact names.
func derivedInFormat6(h *hot, now lifecycle.Instant, sources []lifecycle.Source) *Derived {
	children := map[lifecycle.Source][]*lifecycle.Token{}
	ascend(h, TableTokens, "", func(t *lifecycle.Token) bool {
		for _, parent := range [...]lifecycle.Source{t.Source, t.Source.Provider(), t.Person.Source(), lifecycle.FromPrincipal.Of(t.Principal), lifecycle.FromPrincipal.Of(t.Created.By)} {
			children[parent] = append(children[parent], t)
		}
		return true
	})
	d := &Derived{known: map[lifecycle.Source]bool{}}
	for _, s := range sources {
		d.add(s)
	}
	for i := 0; i < len(d.Sources); i++ { // the loop appends
		s := d.Sources[i]
		if p := get[lifecycle.Principal](h, TablePrincipals, s.Name()); p != nil && s.Kind() == lifecycle.FromPrincipal {
			for _, credential := range slices.Concat(CredentialsOf(p), formerCredentials(h, p.Name)) {
				d.add(credential)
			}
		}
		for _, t := range children[s] {
			d.addToken(t)
		}
	}
	for _, t := range list[lifecycle.JoinToken](h, TableJoinTokens, "") {
		if t.UsedBy == "" && now <= t.ExpiresAt && (d.known[t.Source] || d.known[t.Source.Provider()] || d.Includes(t.Person.Source()) || d.Includes(lifecycle.FromPrincipal.Of(t.Created.By))) {
			d.JoinTokens = append(d.JoinTokens, t)
		}
	}
	return d
}

// formerCredentials returns the credentials that were removed from a principal, unless another
// principal has them now.
func formerCredentials(h *hot, principal string) (sources []lifecycle.Source) {
	for _, r := range list[lifecycle.RevokedSource](h, TableRevokedSources, "") {
		if r.Principal == principal {
			sources = append(sources, r.Source)
		}
	}
	ascend(h, TablePrincipals, "", func(p *lifecycle.Principal) bool {
		if p.Name != principal && len(sources) > 0 {
			held := CredentialsOf(p)
			sources = slices.DeleteFunc(sources, func(s lifecycle.Source) bool { return slices.Contains(held, s) })
		}
		return true
	})
	return sources
}

// Format6Sources returns the sources with which an entry of format 6 revokes as much as possible of what
// DerivedFrom returns, and spares other principals. Format6Remainder lists the rest. The result is empty
// if such an entry can revoke nothing.
func (v *View) Format6Sources(sources []lifecycle.Source) []lifecycle.Source {
	want := v.DerivedFrom(sources...)
	explicit := &Derived{known: map[lifecycle.Source]bool{}}
	for _, s := range sources {
		switch p := v.Principal(s.Name()); {
		case s.Kind() == lifecycle.FromPerson && lifecycle.PersonSub(s.Name()).Value() != "":
			return nil
		case s.Kind() == lifecycle.FromPerson:
			explicit.add(s)
			explicit.addSpellings(want, v.foldName(lifecycle.PersonID(s.Name())))
		case s.Kind() == lifecycle.FromPrincipal && p != nil:
			explicit.addPrincipal(v, want.holders, p)
		case s.Principal() == "":
			explicit.add(s)
		}
	}
	// These come last, because another entry can revoke the tokens that exceed the limit.
	for _, s := range sources {
		if s.Principal() != "" || s.Kind() == lifecycle.FromPrincipal && !explicit.known[s] {
			explicit.addTokensOf(v, s)
		}
	}
	return explicit.Sources[:min(len(explicit.Sources), command.MaxSources)]
}

// A Remainder is what a revocation in format 6 leaves valid.
type Remainder struct {
	Tokens     []*lifecycle.Token
	JoinTokens []*lifecycle.JoinToken
	Uses       []lifecycle.Source // of shared credentials; their certificates can still renew themselves
}

// Empty reports whether the revocation is complete.
func (r Remainder) Empty() bool { return len(r.Tokens)+len(r.JoinTokens)+len(r.Uses) == 0 }

// Format6Remainder returns what was derived from the sources, and is neither revoked as compromised nor
// would be by an entry of format 6 with the planned sources.
func (v *View) Format6Remainder(sources, planned []lifecycle.Source) (r Remainder) {
	want, got := v.DerivedFrom(sources...), derivedInFormat6(v.hot, v.Clock(), planned)
	for _, t := range want.Tokens {
		if s := lifecycle.FromToken.Of(t.ID); !got.known[s] && v.CompromisedAt(s) == 0 {
			r.Tokens = append(r.Tokens, t)
		}
	}
	for _, t := range want.JoinTokens {
		if !slices.Contains(got.JoinTokens, t) {
			r.JoinTokens = append(r.JoinTokens, t)
		}
	}
	for _, s := range sources {
		if s.Principal() != "" {
			r.Uses = append(r.Uses, s)
		}
	}
	return r
}

// addSpellings adds the folded name, which upgraded nodes check for every login, and the spellings in
// the person's tokens.
func (d *Derived) addSpellings(of *Derived, folded lifecycle.PersonID) {
	d.add(folded.Source())
	for _, t := range of.Tokens {
		if of.IncludesPerson(t.Person, "") {
			d.add(t.Person.Source())
		}
	}
	for _, t := range of.JoinTokens {
		if of.IncludesPerson(t.Person, "") {
			d.add(t.Person.Source())
		}
	}
}

// addPrincipal adds a principal or, if that could affect others, only its exclusive credentials.
// No credential of a team's account is exclusive, because format 6 records only the last former holder.
func (d *Derived) addPrincipal(v *View, h holderMap, p *lifecycle.Principal) {
	all := v.credentialsEver(p)
	exclusive := slices.DeleteFunc(slices.Clone(all), func(s lifecycle.Source) bool { return p.Team != "" || h.shared(s, p) })
	if len(exclusive) == len(all) {
		d.add(lifecycle.FromPrincipal.Of(p.Name))
		implied := slices.Concat(CredentialsOf(p), formerCredentials(v.hot, p.Name))
		for _, s := range all {
			if !slices.Contains(implied, s) { // a revoked principal still has it
				d.add(s)
			}
		}
		return
	}
	for _, s := range append(exclusive, lifecycle.FromUnrecorded.Of(p.Name)) {
		d.add(s)
	}
}

func (d *Derived) addTokensOf(v *View, s lifecycle.Source) {
	for _, t := range v.DerivedFrom(s).Tokens {
		if v.CompromisedAt(lifecycle.FromToken.Of(t.ID)) == 0 { // so that another run continues with the rest
			d.addToken(t)
		}
	}
}
