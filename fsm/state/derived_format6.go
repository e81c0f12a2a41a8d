package state

import (
	"slices"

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
