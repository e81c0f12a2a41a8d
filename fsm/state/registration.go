package state

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A caller who registers a key or a JWT rule for another principal may be able to log in with it. No
// revocation removes it, because it may be a running service's only credential. The response lists it.

// registrations returns Principal.Registered for next, which replaces old. old may be nil.
func (x *tx) registrations(old, next *lifecycle.Principal) (all []lifecycle.Registration) {
	if c := x.Cluster(); c == nil || c.Format < command.Format7 {
		return nil
	}
	if old == nil {
		old = &lifecycle.Principal{}
	}
	had := CredentialsOf(old)
	for _, s := range CredentialsOf(next) {
		if !slices.Contains(had, s) {
			all = append(all, x.registration(s))
		} else if i := slices.IndexFunc(old.Registered, func(r lifecycle.Registration) bool { return r.Credential == s }); i >= 0 {
			all = append(all, old.Registered[i])
		}
	}
	return all
}

// maxRegistrationAncestors bounds the walk, because a faulty leader can record a cycle of tokens.
const maxRegistrationAncestors = 1000

func (x *tx) registration(credential lifecycle.Source) lifecycle.Registration {
	if with := x.proposerCredential(); with != nil { // its token may have been collected since
		r := *with
		r.Credential = credential
		return r
	}
	r := lifecycle.Registration{Credential: credential, By: x.head.Actor, Source: x.callerSource(), Person: x.head.Person, PersonSub: x.head.PersonSub}
	for range maxRegistrationAncestors {
		s := cmp.Or(r.Root, r.Source)
		t := get[lifecycle.Token](x.hot, TableTokens, s.Name())
		if t == nil || s.Kind() != lifecycle.FromToken {
			break
		}
		if r.Person == "" {
			r.Person, r.PersonSub = t.Person, t.PersonSub
		}
		r.Root = cmp.Or(t.Source.UsedBy(t.Created.By), lifecycle.FromPrincipal.Of(t.Created.By))
	}
	return r
}

// RegisteredWith returns the credentials of p that were registered with one of d.Sources. A credential
// from before format 7 counts if one of those sources created p, or made its last change.
func (v *View) RegisteredWith(d *Derived, p *lifecycle.Principal) (credentials []lifecycle.Source, err error) {
	unrecorded := CredentialsOf(p)
	for _, r := range p.Registered {
		i := slices.Index(unrecorded, r.Credential)
		if i < 0 {
			continue // a JWT rule that was removed with its provider
		}
		unrecorded = slices.Delete(unrecorded, i, i+1)
		if d.includesCaller(r.By, r.Source) || d.Includes(r.Root) || d.IncludesPerson(r.Person, r.PersonSub) {
			credentials = append(credentials, r.Credential)
		}
	}
	if len(unrecorded) == 0 {
		return credentials, nil
	}
	changed, err := v.changedBy(d, p)
	if changed {
		credentials = append(credentials, unrecorded...)
	}
	return credentials, err
}

func (v *View) changedBy(d *Derived, p *lifecycle.Principal) (changed bool, err error) {
	if d.includesCaller(p.Created.By, "") {
		return true, nil
	}
	if len(d.people.names) == 0 {
		return false, nil
	}
	for _, index := range slices.Compact([]uint64{p.Created.Index, p.Rev}) { // only the log has the person
		first, err := v.LeafAfter(index - 1)
		if err != nil {
			return false, err
		}
		err = v.Leaves(first, func(_ uint64, l *Leaf, _ []byte) bool {
			changed = l.Index == index && l.After == p.Name && d.IncludesPerson(l.Person, "")
			return l.Index == index && !changed
		})
		if changed || err != nil {
			return changed, err
		}
	}
	return false, nil
}
