package authority

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// AddPrincipal adds a principal. With replace it replaces the roles, SSH keys and
// certificates of an existing one.
func (s *Service) AddPrincipal(ctx context.Context, req Request, r command.PrincipalRecord, replace bool) (Result, error) {
	r.Kind = compose.PrincipalKind(&r)
	if err := checkSSHKeys(r.SSHKeys); err != nil {
		return Result{}, err
	}
	var warnings []string
	result, err := s.change(ctx, req, s.orTeam(req, permission.PrincipalEdit), "", func(v *state.View) (_ command.Body, _ []command.RowRef, err error) {
		r := r
		if r.Identities, warnings, err = resolveRules(v, r.Name, r.Identities); err != nil {
			return nil, nil, err
		}
		ref := command.RowRef{Table: string(state.TablePrincipals), Key: r.Name}
		if old := v.Principal(r.Name); old != nil {
			if replace && !r.SSOOnly {
				if err := checkMayLiftSSOOnly(v, req, old); err != nil {
					return nil, nil, err
				}
			}
			ref = state.RefPrincipal(old)
		}
		warnings = slices.Concat(warnings, teamWarnings(v, req.Caller, &r), tokenKeyWarnings(v, &r))
		return &command.AddPrincipal{Principal: r, Replace: replace}, []command.RowRef{ref}, nil
	})
	result.Warnings = slices.Concat(result.Warnings, warnings, cannotSignWarning(s.View(), result.Change))
	if err == nil {
		result.Warnings = append(result.Warnings, suspensionWarnings(s.View(), r.Name)...)
	}
	return result, err
}

// checkMayLiftSSOOnly rejects a replacement of old that omits SSOOnly, unless the caller has read
// that field. Otherwise the omission could widen access by accident.
// planAndPropose compares req.Read with the stored row.
func checkMayLiftSSOOnly(v *state.View, req Request, old *lifecycle.Principal) error {
	if !old.SSOOnly || old.RevokedAt != 0 || req.Read != "" {
		return nil
	}
	// The error below would reveal a setting of a principal outside a lead's team.
	if err := deniedIf(v.TeamAccountDenial(v.Principal(req.Caller.Principal), old.Name)); err != nil {
		return err
	}
	return Refuse(state.Invalid, "upgrade an older CLI; then pass --sso-only, or first run chancery principal ungrant "+old.Name+" --sso-only",
		"%s is limited to single sign-on, and the request would lift that limit", old.Name)
}

// orTeam returns the permission that a change to a principal or its tokens requires of the caller. A
// team lead's change is then limited by authorizeReferences.
func (s *Service) orTeam(req Request, verb permission.Verb) permission.Verb {
	if state.IsTeamLead(s.View().Principal(req.Caller.Principal)) {
		return permission.PrincipalTeam
	}
	return verb
}

// RevokePrincipal ends a principal and its tokens.
func (s *Service) RevokePrincipal(ctx context.Context, req Request, name string) (Result, error) {
	result, err := s.change(ctx, req.of("principal.revoke"), s.orTeam(req, permission.PrincipalEdit), "", func(*state.View) (command.Body, []command.RowRef, error) {
		return &command.RevokePrincipal{Name: name}, nil, nil
	})
	if err == nil {
		result.Warnings = append(result.Warnings, suspensionWarnings(s.View(), name)...)
	}
	return result, err
}

// DefaultTokenTTL is the default lifetime of a token, unless max_token_ttl is shorter.
const DefaultTokenTTL = compose.TokenTTL

// CreateToken makes a bearer token. The secret is returned only here: a repeat of the
// request returns the outcome and an empty secret.
func (s *Service) CreateToken(ctx context.Context, req Request, principal, label string, ttl lifecycle.Milliseconds) (Result, string, error) {
	ttl = cmp.Or(ttl, min(DefaultTokenTTL, s.View().Cluster().Settings.MaxTokenTTL))
	if ttl < 0 {
		return Result{}, "", Refuse(state.Invalid, "--ttl 30d", "a token cannot live for %s", ttl)
	}
	if label == lifecycle.SessionLabel && req.Caller.Person != "" { // Apply would take it for a session
		return Result{}, "", Refuse(state.Invalid, "use another --label", "the label %q is reserved for console sessions", label)
	}
	verb := permission.TokenEdit
	if principal != req.Caller.Principal { // a lead's own tokens come from logins, and expire with them
		verb = s.orTeam(req, verb)
	}
	return s.makeToken(ctx, req, verb, TokenPrefix, principal, label, ttl)
}

func (s *Service) makeToken(ctx context.Context, req Request, verb permission.Verb, prefix, principal, label string, ttl lifecycle.Milliseconds) (Result, string, error) {
	id := compose.NewTokenID()
	token := compose.NewToken(prefix, id)
	if prefix == SessionPrefix {
		token += sessionSuffix(req.Caller)
	}
	sum := HashToken(token)
	hash := sum[:]
	if req.drewSecret() && prefix != SessionPrefix {
		id, hash, token = req.Signature.TokenID, req.Signature.Verifier, ""
	}
	r, err := s.change(ctx, req, verb, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		if most := v.Cluster().Settings.MaxTokenTTL; ttl > most {
			return nil, nil, Refuse(state.Invalid, fmt.Sprintf("pass --ttl %s or less", most), "the token would live past max_token_ttl: it must be at most %s, got %s", most, ttl)
		}
		var reads []command.RowRef
		if p := v.Principal(principal); p != nil && verb == permission.PrincipalTeam { // its roles must stay within the lead's
			reads = append(reads, state.RefPrincipal(p))
		}
		body := &command.AddToken{ID: id, Principal: principal, Hash: hash, Label: label, ExpiresAt: req.SignedTime(s.Now().Add(ttl))}
		if verb == permission.TokenSelf { // a login or a console session
			return body, reads, nil
		}
		var err error
		body.SigningKey, err = newTokenKey(v, req, principal)
		return body, reads, err
	})
	if err != nil || r.DryRun || r.Outcome.Replayed {
		token = ""
	}
	return r, token, err
}

// RevokeToken revokes a token. Everybody may revoke their own, and a team lead those of the team.
// A console session may revoke only itself, and may do so after its principal has lost every role.
func (s *Service) RevokeToken(ctx context.Context, req Request, id string) (Result, error) {
	if req.Caller.isSession {
		if id != req.Caller.TokenID {
			return Result{}, &Denied{Why: "a session of the console can revoke only itself"}
		}
		req.signsOut = true
	}
	verb := permission.TokenEdit
	if v := s.View(); v.Token(id) != nil && answersFor(v, req.Caller.Owner(), v.Token(id).Owner()) {
		verb = permission.TokenSelf
	}
	return s.change(ctx, req.of("token.revoke"), verb, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		if v.Token(id) == nil { // the text may be no id at all
			return nil, nil, Refuse(state.TokenNotFound, "", "there is no token %.80q", id)
		}
		return &command.RevokeToken{ID: id}, nil, nil
	})
}

// Tokens returns the tokens that the caller may see: all, or those that it may revoke.
func (s *Service) Tokens(v *state.View, c Caller) []*lifecycle.Token {
	all := access.Decide(v.Principal(c.Principal), permission.TokenEdit, "").Allowed
	return slices.DeleteFunc(v.Tokens(), func(t *lifecycle.Token) bool { return !all && !answersFor(v, c.Owner(), t.Owner()) })
}

// answersFor reports whether owner is the caller, or a service account that the caller manages
// as a team lead.
func answersFor(v *state.View, caller, owner lifecycle.Owner) bool {
	p := v.Principal(caller.Principal)
	return caller.Same(owner) || state.IsTeamLead(p) && v.TeamAccountDenial(p, owner.Principal) == ""
}
