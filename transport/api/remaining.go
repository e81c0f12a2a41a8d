package api

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/xrash/smetrics"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// remainingAccess returns a warning for each way in which the holder of revoked credentials may still
// have access. A revocation leaves these in place, because they can belong to others.
func (c *call) remainingAccess(lost lostSources, from *state.Derived) []string {
	v := lost.before
	warnings := sharedCredentialWarnings(from, lost.compromised)
	if lost.compromised {
		warnings = append(warnings, registrationWarnings(v, from)...)
	}
	for _, s := range lost.sources {
		switch s.Kind() {
		case lifecycle.FromIDP:
			warnings = append(warnings, sharedIssuerWarnings(v, s.Name(), from)...)
		case lifecycle.FromPerson:
			warnings = append(warnings, newLeaver(v, s, from).warnings(c.now())...)
		default:
		}
	}
	return warnings
}

func sharedCredentialWarnings(from *state.Derived, compromised bool) (warnings []string) {
	for _, b := range from.Bystanders() {
		fate := "had %s too, and what it obtained with it stays valid"
		if b.Current {
			fate = "has %s too, and can still log in"
			if compromised && b.Credential.Kind() == lifecycle.FromJWTRule {
				fate += " with a new JWT"
			}
		}
		warnings = append(warnings, fmt.Sprintf("%s %s: if that credential was stolen, compare it with chancery principal show %[1]s, and run chancery principal ungrant %[1]s --compromised with it",
			b.Principal, fmt.Sprintf(fate, b.Credential)))
	}
	return warnings
}

// sharedIssuerWarnings lists the other identity providers that can accept a removed provider's tokens.
func sharedIssuerWarnings(v *state.View, name string, from *state.Derived) (warnings []string) {
	removed := v.IDP(name)
	for _, p := range v.IDPs() {
		if removed != nil && p.Issuer == removed.Issuer && !from.Includes(lifecycle.FromIDP.Of(p.Name)) {
			warnings = append(warnings, fmt.Sprintf("identity provider %s has the same issuer, and its principals can still log in: if its keys were stolen, run chancery idp remove %[1]s --compromised", p.Name))
		}
	}
	return warnings
}

func registrationWarnings(v *state.View, from *state.Derived) (warnings []string) {
	var logins, unchecked []string
	for _, p := range v.Principals() {
		if p.RevokedAt != 0 || from.Includes(lifecycle.FromPrincipal.Of(p.Name)) {
			continue
		}
		credentials, err := v.RegisteredWith(from, p)
		if err != nil {
			unchecked = append(unchecked, p.Name)
		}
		for _, s := range credentials {
			if !from.Includes(s.UsedBy(p.Name)) {
				logins = append(logins, fmt.Sprintf("%s as %s", s, p.Name))
			}
		}
	}
	for batch := range slices.Chunk(logins, maxListedIDs) {
		warnings = append(warnings, fmt.Sprintf("credentials that the revoked caller registered can still log in: %s. Unless they belong to others, remove each with chancery principal ungrant NAME --compromised", abbreviate(batch)))
	}
	if len(unchecked) > 0 {
		warnings = append(warnings, fmt.Sprintf("cannot read from the log who registered the credentials of %s: review them with chancery principal show NAME", abbreviate(unchecked)))
	}
	return warnings
}

// A leaver is a person who is being revoked.
type leaver struct {
	v        *state.View
	from     *state.Derived
	selector lifecycle.PersonID   // a name or a PersonSub
	sub      lifecycle.PersonSub  // "" if it is unknown
	names    []lifecycle.PersonID // under which logins are recorded
}

func newLeaver(v *state.View, s lifecycle.Source, from *state.Derived) *leaver {
	l := &leaver{v: v, from: from, selector: lifecycle.PersonID(s.Name())}
	if sub := lifecycle.PersonSub(s.Name()); sub.Value() != "" {
		l.sub = sub
	} else if subs := v.PeopleNamed(l.selector); len(subs) > 0 {
		l.sub = subs[0] // resolvePerson rejects a name with more
	}
	l.names = v.NamesOf(l.sub)
	return l
}

func (l *leaver) warnings(now lifecycle.Instant) (warnings []string) {
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	switch {
	case len(l.names) == 0:
		warn("no login of %s is recorded, so THE PERSON MAY STILL HAVE ACCESS: check the spelling, and revoke any other name under which they have logged in", l.selector)
		if similar := l.similarNames(); len(similar) > 0 {
			warn("people have logged in under similar names: %s", abbreviate(similar))
		}
	case len(l.names) > 1:
		warn("this covers every name of %s", describePerson(l.v, l.sub))
	}
	for _, other := range l.namesakes() {
		warn("%s is another person who has used the same name, and keeps their logins and all that is recorded with that sub", describePerson(l.v, other))
	}
	for _, other := range l.v.NamesAtOtherProviders(append([]lifecycle.PersonID{l.selector}, l.names...)) {
		warn("this does not cover %s at another provider: if that is the same person, revoke that name too", other)
	}
	names, incomplete := l.possibleAliases(now)
	if incomplete {
		warn("not all certificates could be checked for an earlier name of this person: review chancery cert list --source idp:%s -o wide", l.selector.Provider())
	}
	if len(names) > 0 {
		warn("certificates or tokens under other names stay valid: %s. If one of these names was this person's, revoke it too", abbreviate(names))
	}
	for _, p := range l.ownPrincipals() {
		warn("principal %s matches the person's name or sub, and has a key or an API token: if it is their own, run chancery principal revoke %[1]s", p)
	}
	warn("unless the account is disabled at the identity provider, the person's login works again after its next refresh")
	if r := l.v.Cluster().Recovery; r != nil {
		warn("the cluster was restored or recovered at %s, and certificates that it lost then stay valid: "+
			"find them in the old nodes' audit journals, and revoke each by its file", cmp.Or(r.WallTime, r.Began.At))
	}
	return warnings
}

// maxTypos is the largest edit distance of a similar name. Swapping two letters counts as two.
const maxTypos = 2

// similarNames returns the recorded names that resemble the selector, ignoring case and the domain.
func (l *leaver) similarNames() []string {
	user := func(p lifecycle.PersonID) string {
		name, _, _ := strings.Cut(strings.ToLower(p.Name()), "@")
		return name
	}
	names := map[string]bool{}
	for _, known := range l.v.PersonNames(l.selector.Provider()) {
		if smetrics.WagnerFischer(user(known.Person), user(l.selector), 1, 1, 1) <= maxTypos {
			names[known.Person.Name()] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// namesakes returns the other people who have logged in under one of the leaver's names.
func (l *leaver) namesakes() (others []lifecycle.PersonSub) {
	for _, name := range l.names {
		for _, sub := range l.v.PeopleNamed(name) {
			if sub != l.sub && !slices.Contains(others, sub) {
				others = append(others, sub)
			}
		}
	}
	return others
}

// possibleAliases returns the other names in valid certificates and tokens that could be the leaver's,
// because the sub of either is unknown. Like countLiveCertificates, it reads a limited number of pages.
func (l *leaver) possibleAliases(now lifecycle.Instant) (_ []string, incomplete bool) {
	provider, names := l.selector.Provider(), map[string]bool{}
	check := func(p lifecycle.PersonID, sub lifecycle.PersonSub) {
		if p.Provider() == provider && !l.from.IncludesPerson(p, sub) && (l.sub == "" || sub == "" && len(l.v.PeopleNamed(p)) == 0) {
			names[p.Name()] = true
		}
	}
	for _, t := range l.v.Tokens() {
		if t.RevokedAt == 0 && !t.Ended(now) {
			check(t.Person, t.PersonSub)
		}
	}
	q := queryDerived(l.v, lifecycle.FromIDP.Of(provider))
	for _, t := range q.Derived.JoinTokens {
		check(t.Person, t.PersonSub)
	}
	incomplete, err := eachLiveCertificate(l.v, q, now, func(c *lifecycle.Certificate) { check(c.Person, c.PersonSub) })
	return slices.Sorted(maps.Keys(names)), incomplete || err != nil
}

// ownPrincipals returns the principals that match the leaver by name or sub alone, and have a key or
// an API token.
func (l *leaver) ownPrincipals() (own []string) {
	idp := l.v.IDP(l.selector.Provider())
	if idp == nil {
		return nil
	}
	for _, name := range append([]lifecycle.PersonID{l.selector}, l.names...) {
		claims := map[string]any{"sub": l.sub.Value()}
		claims[idp.PersonClaim()] = name.Name()
		for _, p := range l.v.PrincipalsOfToken(idp.Name, lifecycle.NewTokenClaims(idp.Issuer, claims)) {
			hasToken := slices.ContainsFunc(l.v.Tokens(), func(t *lifecycle.Token) bool {
				return t.Owner() == lifecycle.Owner{Principal: p.Name} && t.RevokedAt == 0 && !t.Ended(l.v.Clock())
			})
			if !p.SSOOnly && (hasToken || len(p.SSHKeys)+len(p.Certs) > 0) && !slices.Contains(own, p.Name) {
				own = append(own, p.Name)
			}
		}
	}
	return own
}
