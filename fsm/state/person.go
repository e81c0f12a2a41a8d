package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A person is identified by a PersonSub, but admins select people by name, and rows from before
// format 7 have only a name. TablePersonNames links the two.

// TablePersonNames has a lifecycle.PersonName for each name under which a person has logged in.
const TablePersonNames Table = "personnames"

func init() {
	entries[command.KindRecordLogin] = &entry[*command.RecordLogin]{apply: (*tx).recordLogin, free: true}
}

func personNamePrefix(p lifecycle.PersonID) string { return string(lowerASCII(p)) + "\x00" }

func personNameKey(p lifecycle.PersonID, sub lifecycle.PersonSub) string {
	return personNamePrefix(p) + string(p) + "\x00" + string(sub)
}

// lowerASCII does not use Unicode's tables, which change between Go releases.
func lowerASCII(p lifecycle.PersonID) lifecycle.PersonID {
	return lifecycle.PersonID(strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			return r - 'A' + 'a'
		}
		return r
	}, string(p)))
}

// foldName returns an email address or a username in lower case. It returns any other name unchanged,
// because that may be an opaque ID.
func (r rows) foldName(p lifecycle.PersonID) lifecycle.PersonID {
	idp := r.IDP(p.Provider())
	if idp == nil {
		return p
	}
	if claim := idp.PersonClaim(); claim == "preferred_username" || claim != "sub" && strings.Contains(p.Name(), "@") {
		return lowerASCII(p)
	}
	return p
}

func (x *tx) recordLogin(c *command.RecordLogin) Outcome {
	if _, o := x.findMember(c.Node); !o.OK() {
		return o
	}
	if x.IDP(c.Person.Provider()) == nil {
		return refuse(IDPNotFound, c.Person.Provider(), "no such identity provider")
	}
	x.notePersonName(c.Person, c.PersonSub)
	return Outcome{Subject: string(c.Person)}
}

// maxPersonNames bounds the rows of a person who can change their own name.
const maxPersonNames = 32

// notePersonName stores a name. If the person has too many, it replaces the newest, so that a series of
// renames cannot evict the name by which an admin knows them.
func (x *tx) notePersonName(p lifecycle.PersonID, sub lifecycle.PersonSub) {
	if sub == "" || x.KnowsPersonName(p, sub) {
		return
	}
	known := slices.DeleteFunc(x.PersonNames(sub.Provider()), func(n *lifecycle.PersonName) bool { return n.PersonSub != sub })
	if len(known) >= maxPersonNames {
		newest := slices.MaxFunc(known, func(a, b *lifecycle.PersonName) int { return cmp.Compare(a.Rev, b.Rev) })
		x.drop(TablePersonNames, personNameKey(newest.Person, sub))
	}
	put(x, TablePersonNames, personNameKey(p, sub), &lifecycle.PersonName{Person: p, PersonSub: sub})
}

// KnowsPersonName reports whether a login of a person under exactly that name is recorded.
func (r rows) KnowsPersonName(p lifecycle.PersonID, sub lifecycle.PersonSub) bool {
	return get[lifecycle.PersonName](r.hot, TablePersonNames, personNameKey(p, sub)) != nil
}

// PersonNames returns the names under which the people of an identity provider have logged in.
func (r rows) PersonNames(provider string) []*lifecycle.PersonName {
	return list[lifecycle.PersonName](r.hot, TablePersonNames, provider+"/")
}

// NamesAtOtherProviders returns the recorded names at other providers, including removed ones, that
// equal one of a person's names in any letter case.
func (r rows) NamesAtOtherProviders(names []lifecycle.PersonID) (others []lifecycle.PersonID) {
	for _, known := range list[lifecycle.PersonName](r.hot, TablePersonNames, "") {
		if slices.ContainsFunc(names, func(p lifecycle.PersonID) bool {
			return p.Provider() != known.Person.Provider() && strings.EqualFold(p.Name(), known.Person.Name())
		}) {
			others = append(others, known.Person)
		}
	}
	return slices.Compact(others)
}

// PeopleNamed returns the people who have logged in under a name, in any equivalent spelling.
func (r rows) PeopleNamed(p lifecycle.PersonID) (subs []lifecycle.PersonSub) {
	folded := r.foldName(p)
	for _, n := range list[lifecycle.PersonName](r.hot, TablePersonNames, personNamePrefix(p)) {
		if r.foldName(n.Person) == folded && !slices.Contains(subs, n.PersonSub) {
			subs = append(subs, n.PersonSub)
		}
	}
	return subs
}

// NamesOf returns the names under which a person has logged in.
func (r rows) NamesOf(sub lifecycle.PersonSub) (names []lifecycle.PersonID) {
	for _, n := range r.PersonNames(sub.Provider()) {
		if n.PersonSub == sub {
			names = append(names, n.Person)
		}
	}
	return names
}

// PersonSources returns the keys in TableRevokedSources that end a person's login. The name counts
// even with a sub, because an admin can revoke a person whose sub was never recorded.
func (r rows) PersonSources(p lifecycle.PersonID, sub lifecycle.PersonSub) []lifecycle.Source {
	if p == "" {
		return nil
	}
	sources := slices.Compact([]lifecycle.Source{p.Source(), r.foldName(p).Source()})
	if sub != "" {
		return append(sources, sub.Source())
	}
	for _, candidate := range r.PeopleNamed(p) {
		sources = append(sources, candidate.Source())
	}
	return sources
}

// PersonRevokedSince reports whether a person was revoked after the check of their ID token.
func (r rows) PersonRevokedSince(p lifecycle.PersonID, a lifecycle.Admission) bool {
	return slices.ContainsFunc(r.PersonSources(p, a.PersonSub), func(s lifecycle.Source) bool { return r.revokedSince(s, a) })
}

// PersonRevokedSince is rows.PersonRevokedSince for Apply, which matches only the exact name before format 7.
func (x *tx) PersonRevokedSince(p lifecycle.PersonID, a lifecycle.Admission) bool {
	if x.Cluster().Format >= command.Format7 {
		return x.rows.PersonRevokedSince(p, a)
	}
	return p != "" && x.revokedSince(p.Source(), a)
}

func (r rows) revokedSince(s lifecycle.Source, a lifecycle.Admission) bool {
	revoked := get[lifecycle.RevokedSource](r.hot, TableRevokedSources, string(s))
	return revoked != nil && revoked.Rev > a.Index
}

// A personSet matches the rows of the selected people.
type personSet struct {
	rows  rows
	subs  []lifecycle.PersonSub
	names []lifecycle.PersonID // folded
}

// add selects a person by a PersonID or a PersonSub. A name selects everyone who has logged in under
// it. Their other names select only rows without a sub, because they may have been reassigned.
func (s *personSet) add(selector string) {
	subs := []lifecycle.PersonSub{lifecycle.PersonSub(selector)}
	if name := lifecycle.PersonID(selector); subs[0].Value() == "" {
		subs, s.names = s.rows.PeopleNamed(name), append(s.names, s.rows.foldName(name))
	}
	for _, sub := range subs {
		s.subs = append(s.subs, sub)
		for _, name := range s.rows.NamesOf(sub) {
			s.names = append(s.names, s.rows.foldName(name))
		}
	}
}

func (s *personSet) has(p lifecycle.PersonID, sub lifecycle.PersonSub) bool {
	if sub != "" {
		return slices.Contains(s.subs, sub)
	}
	return p != "" && len(s.names) > 0 && slices.Contains(s.names, s.rows.foldName(p))
}

// selectPerson returns the set for CertQuery.Person, or nil if the selector is "".
func (r rows) selectPerson(selector lifecycle.PersonID) *personSet {
	if selector == "" {
		return nil
	}
	s := &personSet{rows: r}
	s.add(string(selector))
	return s
}
