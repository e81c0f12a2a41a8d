package authority

import (
	"context"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/state"
)

// GrantPrincipal adds the roles and credentials of r to those of a principal.
func (s *Service) GrantPrincipal(ctx context.Context, req Request, r command.PrincipalRecord) (Result, error) {
	if err := checkSSHKeys(r.SSHKeys); err != nil {
		return Result{}, err
	}
	var warnings []string
	result, err := s.editPrincipal(ctx, req, r.Name, nil, func(v *state.View, now *command.PrincipalRecord) (err error) {
		r := r
		if r.Identities, warnings, err = resolveRules(v, r.Name, r.Identities); err != nil {
			return err
		}
		compose.Grant(now, &r)
		warnings = append(warnings, teamWarnings(v, req.Caller, now)...)
		warnings = append(warnings, tokenKeyWarnings(v, now)...)
		return nil
	})
	result.Warnings = slices.Concat(result.Warnings, warnings, cannotSignWarning(s.View(), result.Change))
	return result, err
}

// UngrantPrincipal removes the roles and credentials of r from a principal.
func (s *Service) UngrantPrincipal(ctx context.Context, req Request, r command.PrincipalRecord) (Result, error) {
	return s.ungrant(ctx, req, r, nil)
}

// UngrantCompromised is UngrantPrincipal, and reports the credentials of r as compromised in the same entry.
func (s *Service) UngrantCompromised(ctx context.Context, req Request, r command.PrincipalRecord) (Result, error) {
	compromised := compose.Credentials(&r)
	if len(compromised) == 0 {
		return Result{}, Refuse(state.Invalid, "specify an SSH key, a client certificate or a JWT rule", "the request has no valid credential to report as compromised")
	}
	return s.ungrant(ctx, req, r, compromised)
}

func (s *Service) ungrant(ctx context.Context, req Request, r command.PrincipalRecord, compromised []lifecycle.Source) (Result, error) {
	result, err := s.editPrincipal(ctx, req, r.Name, compromised, func(_ *state.View, now *command.PrincipalRecord) error {
		if !compose.Ungrant(now, &r) {
			return Refuse(state.Invalid, "chancery principal show "+r.Name, "%s does not have all that shall be taken from it: nothing was changed", r.Name)
		}
		return nil
	})
	if err == nil {
		result.Warnings = append(result.Warnings, suspensionWarnings(s.View(), r.Name)...)
	}
	return result, err
}

// editPrincipal edits the current row, and starts again if the row changes meanwhile. So it
// cannot restore a role that somebody else removes at the same moment.
func (s *Service) editPrincipal(ctx context.Context, req Request, name string, compromised []lifecycle.Source, edit func(*state.View, *command.PrincipalRecord) error) (Result, error) {
	return s.change(ctx, req, s.orTeam(req, permission.PrincipalEdit), "", func(v *state.View) (command.Body, []command.RowRef, error) {
		// The errors below would reveal the roles of a principal outside a lead's team.
		if err := deniedIf(v.TeamAccountDenial(v.Principal(req.Caller.Principal), name)); err != nil {
			return nil, nil, err
		}
		old, err := FindPrincipal(v, name)
		if err != nil {
			return nil, nil, err
		}
		edited := command.PrincipalRecord{Name: old.Name, Kind: old.Kind, Grants: slices.Clone(old.Grants), SSHKeys: slices.Clone(old.SSHKeys), Certs: slices.Clone(old.Certs),
			Identities: slices.Clone(old.Identities), SSOOnly: old.SSOOnly}
		if err := edit(v, &edited); err != nil {
			return nil, nil, err
		}
		return &command.AddPrincipal{Principal: edited, Replace: true, Compromised: compromised}, []command.RowRef{state.RefPrincipal(old)}, nil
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
