package compose

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
)

// PrincipalKind returns the kind of a new principal, which defaults to a person if it has an SSH key.
func PrincipalKind(r *command.PrincipalRecord) lifecycle.PrincipalKind {
	switch {
	case r.Kind != "":
		return r.Kind
	case len(r.SSHKeys) > 0:
		return lifecycle.Person
	}
	return lifecycle.Service
}

// StaysExact reports whether a requested rule keeps the exact matching with which it is stored, so
// that a script that reapplies its configuration after an upgrade grants nothing new.
func StaysExact(stored []lifecycle.Identity, rule lifecycle.Identity) bool {
	return rule.Extended && !slices.ContainsFunc(stored, rule.Same) && slices.ContainsFunc(stored, rule.Exact().Same)
}

// Grant adds the roles and credentials of more to p. If more limits p to single sign-on, p loses its
// client certificates.
func Grant(p, more *command.PrincipalRecord) {
	if more.SSOOnly {
		p.SSOOnly, p.Certs = true, nil
	}
	p.Grants = union(p.Grants, more.Grants, same)
	p.SSHKeys = union(p.SSHKeys, more.SSHKeys, sameSSHKey)
	p.Certs = union(p.Certs, more.Certs, same)
	p.Identities = union(p.Identities, more.Identities, lifecycle.Identity.Same)
}

// Ungrant removes the roles and credentials of less from p. If p lacks one of them, it changes
// nothing and returns false.
func Ungrant(p, less *command.PrincipalRecord) bool {
	if less.SSOOnly && !p.SSOOnly || !containsAll(p.Grants, less.Grants, same) || !containsAll(p.SSHKeys, less.SSHKeys, sameSSHKey) ||
		!containsAll(p.Certs, less.Certs, same) || !containsAll(p.Identities, less.Identities, selectsRule) {
		return false
	}
	p.SSOOnly = p.SSOOnly && !less.SSOOnly
	p.Grants = difference(p.Grants, less.Grants, same)
	p.SSHKeys = difference(p.SSHKeys, less.SSHKeys, sameSSHKey)
	p.Certs = difference(p.Certs, less.Certs, same)
	p.Identities = difference(p.Identities, less.Identities, selectsRule)
	return true
}

// Credentials returns the sources of the SSH keys, client certificates and JWT rules in a request, without
// duplicates. It omits an invalid key, which no principal has.
func Credentials(r *command.PrincipalRecord) []lifecycle.Source {
	var sources []lifecycle.Source
	for _, line := range r.SSHKeys {
		if key, err := sshsig.ParseAuthorizedKey(line); err == nil {
			sources = append(sources, lifecycle.FromSSHKey.Of(key.Fingerprint()))
		}
	}
	for _, hash := range r.Certs {
		sources = append(sources, lifecycle.ClientCertSource(hash))
	}
	for _, rule := range r.Identities {
		sources = append(sources, rule.Source())
	}
	return union(nil, sources, same)
}

// selectsRule reports whether a request to remove a rule applies to a stored one. Without the
// keyword exact, it applies to every rule with that text.
func selectsRule(stored, requested lifecycle.Identity) bool {
	return stored.Same(requested) || stored.Same(requested.Exact())
}

func containsAll[T any](list, wanted []T, same func(a, b T) bool) bool {
	return len(difference(slices.Clone(wanted), list, func(w, have T) bool { return same(have, w) })) == 0
}

func same[T comparable](a, b T) bool { return a == b }

// sameSSHKey compares two authorized_keys lines without their comments.
func sameSSHKey(a, b string) bool {
	x, errX := sshsig.ParseAuthorizedKey(a)
	y, errY := sshsig.ParseAuthorizedKey(b)
	return errX == nil && errY == nil && x.String() == y.String()
}

func union[T any](list, more []T, same func(a, b T) bool) []T {
	for _, m := range more {
		if !slices.ContainsFunc(list, func(x T) bool { return same(x, m) }) {
			list = append(list, m)
		}
	}
	return list
}

func difference[T any](list, less []T, same func(a, b T) bool) []T {
	return slices.DeleteFunc(list, func(x T) bool {
		return slices.ContainsFunc(less, func(l T) bool { return same(x, l) })
	})
}
