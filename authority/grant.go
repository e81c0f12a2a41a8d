package authority

import (
	"context"
	"slices"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/state"
)

// GrantPrincipal adds the roles and credentials of r to those of a principal.
func (s *Service) GrantPrincipal(ctx context.Context, req Request, r command.PrincipalRecord) (Result, error) {
	if err := checkSSHKeys(r.SSHKeys); err != nil {
		return Result{}, err
	}
	var warnings []string
	result, err := s.editPrincipal(ctx, req, r, func(v *state.View, now *command.PrincipalRecord) (err error) {
		var rules []lifecycle.Identity
		if rules, warnings, err = resolveRules(v, r.Name, r.Identities); err != nil {
			return err
		}
		now.Grants = union(now.Grants, r.Grants, same)
		now.SSHKeys = union(now.SSHKeys, r.SSHKeys, sameSSHKey)
		now.Certs = union(now.Certs, r.Certs, same)
		now.Identities = union(now.Identities, rules, lifecycle.Identity.Same)
		return nil
	})
	result.Warnings = append(result.Warnings, warnings...)
	return result, err
}

// UngrantPrincipal removes the roles and credentials of r from a principal.
func (s *Service) UngrantPrincipal(ctx context.Context, req Request, r command.PrincipalRecord) (Result, error) {
	return s.editPrincipal(ctx, req, r, func(_ *state.View, now *command.PrincipalRecord) error {
		if !containsAll(now.Grants, r.Grants, same) || !containsAll(now.SSHKeys, r.SSHKeys, sameSSHKey) ||
			!containsAll(now.Certs, r.Certs, same) || !containsAll(now.Identities, r.Identities, selectsRule) {
			return Refuse(state.Invalid, "chancery principal show "+r.Name, "%s does not have all that shall be taken from it: nothing was changed", r.Name)
		}
		now.Grants = difference(now.Grants, r.Grants, same)
		now.SSHKeys = difference(now.SSHKeys, r.SSHKeys, sameSSHKey)
		now.Certs = difference(now.Certs, r.Certs, same)
		now.Identities = difference(now.Identities, r.Identities, selectsRule)
		return nil
	})
}

func containsAll[T any](list, wanted []T, same func(a, b T) bool) bool {
	return len(difference(slices.Clone(wanted), list, func(w, have T) bool { return same(have, w) })) == 0
}

// editPrincipal edits the current row, and starts again if the row changes meanwhile. So it
// cannot restore a role that somebody else removes at the same moment.
func (s *Service) editPrincipal(ctx context.Context, req Request, r command.PrincipalRecord, edit func(*state.View, *command.PrincipalRecord) error) (Result, error) {
	return s.change(ctx, req, access.PrincipalEdit, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		old, err := FindPrincipal(v, r.Name)
		if err != nil {
			return nil, nil, err
		}
		edited := command.PrincipalRecord{Name: old.Name, Kind: old.Kind, Grants: slices.Clone(old.Grants), SSHKeys: slices.Clone(old.SSHKeys), Certs: slices.Clone(old.Certs),
			Identities: slices.Clone(old.Identities)}
		if err := edit(v, &edited); err != nil {
			return nil, nil, err
		}
		return &command.AddPrincipal{Principal: edited, Replace: true}, []command.RowRef{state.RefPrincipal(old)}, nil
	})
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

// checkSSHKeys refuses keys that cannot be used for a login.
func checkSSHKeys(lines []string) error {
	for _, line := range lines {
		if _, err := sshsig.ParseAuthorizedKey(line); err != nil {
			return Refuse(state.Invalid, "give an ed25519 or ecdsa-p256 public key, plain or sk-", "the SSH key cannot be used: %v", err)
		}
	}
	return nil
}
