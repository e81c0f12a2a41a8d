package authority

import (
	"cmp"
	"context"
	"slices"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// RevokeSources ends what was derived from compromised credentials or nodes. Every principal may
// revoke its own tokens, unless it has used them to give access to others.
func (s *Service) RevokeSources(ctx context.Context, req Request, sources []lifecycle.Source) (Result, error) {
	verb := permission.TokenEdit
	if affectsOnly(s.View(), req.Caller.Owner(), sources) {
		verb = permission.TokenSelf
	}
	var added []lifecycle.Source
	res, err := s.change(ctx, req.of("source.revoke"), verb, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		body := &command.RevokeSources{Sources: sources}
		if err := body.Check(); err != nil {
			return nil, nil, Refuse(state.Invalid, "", "%v", err)
		}
		for _, source := range sources {
			if err := checkSourceExists(v, source); err != nil {
				return nil, nil, err
			}
			if err := checkSourceUnusable(v, source); err != nil && !req.DryRun { // a plan precedes the removal
				return nil, nil, err
			}
		}
		added = v.UsesUnblockedBy(sources)
		isAdmin := access.Decide(v.Principal(req.Caller.Principal), permission.TokenEdit, "").Allowed
		if len(added) > 0 && !isAdmin && !affectsOnly(v, req.Caller.Owner(), added) {
			return nil, nil, Refuse(state.Denied, "ask an admin of all keys to run this command", "a principal outside your team was given the key after its first report")
		}
		body.Sources = slices.Concat(sources, added)
		return body, nil, nil
	})
	if err != nil {
		return res, err
	}
	for _, use := range added {
		res.Warnings = append(res.Warnings, use.Principal()+" was given "+string(use.Credential())+" after its first report, so this report also covers what it obtained with that key")
	}
	if !req.DryRun && slices.ContainsFunc(sources, s.View().MayMatchOtherRules) {
		res.Warnings = append(res.Warnings, "the rule was removed before state format 8, so the report lacks its claims: "+
			"check with chancery principal list that no other principal's rule matches the stolen JWTs")
	}
	if !req.DryRun && slices.ContainsFunc(sources, s.View().MayShareKeys) {
		res.Warnings = append(res.Warnings, "the provider was removed before state format 8, so the report lacks its keys: "+
			"check with chancery idp list that no other provider has them")
	}
	return res, nil
}

// affectsOnly reports whether the sources, and everything derived from them, are tokens of the caller,
// or service accounts of its team and their credentials.
// A former admin could otherwise still revoke the tokens that it once created for others.
func affectsOnly(v *state.View, caller lifecycle.Owner, sources []lifecycle.Source) bool {
	foreign := func(s lifecycle.Source) bool {
		principal := s.Principal()
		if s.Kind() == lifecycle.FromPrincipal || s.Kind() == lifecycle.FromUnrecorded {
			principal = s.Name()
		}
		if principal != "" {
			return principal == caller.Principal || !answersFor(v, caller, lifecycle.Owner{Principal: principal})
		}
		t := v.Token(s.Name())
		return s.Kind() != lifecycle.FromToken || t == nil || !answersFor(v, caller, t.Owner())
	}
	if slices.ContainsFunc(sources, foreign) {
		return false
	}
	d := v.DerivedFrom(sources...)
	return len(d.JoinTokens) == 0 && !slices.ContainsFunc(d.Sources, foreign)
}

// checkSourceExists keeps a misspelled name from looking like a successful revocation.
func checkSourceExists(v *state.View, s lifecycle.Source) error {
	switch kind := s.Kind(); {
	case kind == lifecycle.FromToken && v.Token(s.Name()) == nil:
		return Refuse(state.TokenNotFound, "chancery token list", "there is no token %.80q", s.Name())
	case kind == lifecycle.FromPrincipal, kind == lifecycle.FromUnrecorded:
		if v.Principal(s.Name()) == nil {
			return Refuse(state.PrincipalNotFound, "chancery principal list", "there is no principal %.80q", s.Name())
		}
	case kind == lifecycle.FromNode && !slices.ContainsFunc(v.Nodes(), func(n *lifecycle.Node) bool { return n.ID.Source() == s }):
		return Refuse(state.NodeNotFound, "chancery node list", "no node has the source %s", s)
	case kind == lifecycle.FromPerson: // not every login is recorded, so only the provider can be checked
		return checkSourceExists(v, lifecycle.FromIDP.Of(lifecycle.PersonID(s.Name()).Provider()))
	case kind == lifecycle.FromToken, kind == lifecycle.FromNode, v.KnowsSource(s):
	case kind == lifecycle.FromIDP:
		return Refuse(state.IDPNotFound, "chancery idp list", "there is no identity provider %.80q, and none was removed at state format 6", s.Name())
	default:
		return Refuse(state.NotFound, "compare it with chancery principal show NAME; if it was removed before state format 6, use chancery cert list --source unrecorded:NAME",
			"no principal has or had the credential %s", s)
	}
	return nil
}

// checkSourceUnusable rejects a source that would still work afterwards. RevokeSources does not remove
// principals, their keys or nodes, because that can need approval or a signature.
func checkSourceUnusable(v *state.View, s lifecycle.Source) error {
	for _, p := range v.Principals() {
		holds := cmp.Or(s.Principal(), p.Name) == p.Name && slices.Contains(state.CredentialsOf(p), s.Credential())
		if p.RevokedAt == 0 && (s == lifecycle.FromPrincipal.Of(p.Name) || holds) {
			return Refuse(state.IllegalTransition, "chancery principal show "+p.Name, "%s can still authenticate as %s: remove or revoke it first", s.Credential(), p.Name)
		}
	}
	for _, n := range v.Nodes() {
		if n.ID.Source() == s && n.Status == lifecycle.Member {
			return Refuse(state.IllegalTransition, "chancery node remove "+n.Name+" --compromised", "node %s is still a member", n.Name)
		}
	}
	return nil
}
