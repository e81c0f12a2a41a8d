package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// maxListedIDs limits the IDs in one sentence. The JSON field has all of them.
	maxListedIDs = 10
	// maxLiveCertPages keeps a principal with millions of certificates from delaying the response.
	maxLiveCertPages = 20
)

func init() {
	declare(changing("source.revoke", wire.PathRevokeSources, "Revoke what was derived from compromised credentials or nodes", (*call).revokeSources,
		effects(func(p *planned, c *command.RevokeSources) { sourceEffects(p, c.Sources) })))
}

func sourceEffects(p *planned, sources []lifecycle.Source) {
	for _, s := range sources {
		if s.Kind() == lifecycle.FromIDP && p.v.IDP(s.Name()) != nil {
			idpRemovalEffects(p.say, p.v, s.Name())
		}
		if s.Kind() == lifecycle.FromIDP {
			p.say("the keys of %s would stay invalid, even if you add the provider again", s.Name())
		}
		if s.Kind() != lifecycle.FromUnrecorded {
			p.say("%s would be revoked as compromised, with everything that was derived from it", s)
		}
	}
}

func (c *call) revokeSources(req authority.Request, in *wire.RevokeSources) (any, error) {
	before := c.Service.View()
	for i, s := range in.Sources {
		var err error
		if in.Sources[i], err = resolvePersonSource(before, s); err != nil {
			return nil, cmp.Or(c.may(permission.TokenEdit, ""), err) // err can list other people
		}
	}
	if n := len(in.Sources); n > 0 && in.Sources[n-1].Kind() == lifecycle.FromUnrecorded {
		in.Sources = before.LimitToPrincipal(in.Sources, in.Sources[n-1].Name())
	}
	r, err := c.Service.RevokeSources(c.r.Context(), req, in.Sources)
	if err != nil {
		return nil, err
	}
	lost := lostSources{before: before, sources: in.Sources, compromised: true}
	response, err := c.revocation(requested{subject: lost.String()}, r, nil, lost)
	op, ok := response.(*wire.Operation)
	if !ok || err != nil {
		return response, err
	}
	for _, s := range in.Sources {
		if s.Kind() == lifecycle.FromPrincipal {
			c.describeOwnedKeys(op, before, s.Name())
		}
	}
	return op, nil
}

// lostSources are the credentials that a change revokes or removes.
type lostSources struct {
	before      *state.View
	sources     []lifecycle.Source
	compromised bool
	ssoOnly     bool   // their principal is limited to single sign-on
	escalate    string // the command that revokes them as compromised

	// revokedAt is the time of the change if before already contains it, and otherwise 0.
	revokedAt lifecycle.Instant
}

func (l lostSources) String() string {
	if len(l.sources) > 1 && l.sources[1].Kind() != lifecycle.FromUnrecorded {
		return string(l.sources[0].Credential()) + " and others"
	}
	return string(l.sources[0].Credential())
}

// revocation is operation for a change that revokes credentials. Its response also reports what was
// derived from them.
func (c *call) revocation(a requested, r authority.Result, err error, lost lostSources) (any, error) {
	response, err := c.operation(a, r, err)
	if op, ok := response.(*wire.Operation); ok && err == nil && len(lost.sources) > 0 && !r.Outcome.Replayed {
		c.describeDerived(op, lost)
	}
	return response, err
}

// describeDerived reads the tokens from the state before the change, which may have revoked them.
func (c *call) describeDerived(op *wire.Operation, lost lostSources) {
	v, now := c.Service.View(), c.now()
	from := lost.before.DerivedFrom(lost.sources...)
	d := &wire.Derived{Ended: lost.compromised, Tokens: []string{}, ACMEAccounts: []string{}, JoinTokens: []string{}}
	for _, t := range from.Tokens {
		current := v.Token(t.ID)
		switch {
		case t.RevokedAt != lost.revokedAt || t.Ended(cmp.Or(lost.revokedAt, now)):
		case !lost.compromised && (current == nil || current.RevokedAt != 0 || endsWithSource(t, lost.sources)):
		case t.Account != nil:
			d.ACMEAccounts = append(d.ACMEAccounts, t.ID)
		default:
			d.Tokens = append(d.Tokens, t.ID)
		}
	}
	for _, t := range from.JoinTokens {
		d.JoinTokens = append(d.JoinTokens, t.ID)
	}
	op.Derived = d
	if op.BlastRadius != nil && lost.compromised {
		op.BlastRadius = nil // it describes a key, and its count of certificates would contradict d
	}
	fate := "stay valid"
	switch {
	case lost.compromised && op.Plan:
		fate = "would be revoked too"
	case lost.compromised:
		fate = "are revoked too"
	}
	reported := len(op.Warnings)
	for _, group := range []struct {
		what string
		ids  []string
	}{{"API tokens", d.Tokens}, {"ACME accounts", d.ACMEAccounts}, {"unused join tokens", d.JoinTokens}} {
		if len(group.ids) > 0 {
			op.Warnings = append(op.Warnings, fmt.Sprintf("the %s derived from %s %s: %s", group.what, lost.String(), fate, abbreviate(group.ids)))
		}
	}
	if ended := lost.before.TestIdentitiesEndedBy(from); lost.compromised && len(ended) > 0 {
		d.TestIdentities = ended
		op.Warnings = append(op.Warnings, fmt.Sprintf("the test identities of these consumers %s: %s; set them again with chancery consumer register NAME --again --probe-as NAME", fate, abbreviate(ended)))
	}
	if lost.compromised {
		describeEndedProposals(op, lost, from)
	}
	// The revocation of a principal has its own count of certificates, which cannot be renewed.
	if lost.compromised || lost.sources[0].Kind() != lifecycle.FromPrincipal {
		c.describeDerivedCertificates(op, lost, from)
	}
	if len(op.Warnings) == reported && lost.sources[0].Kind() == lifecycle.FromPerson {
		op.Warnings = append(op.Warnings, "nothing valid was derived from "+lost.String())
	}
	if len(op.Warnings) > reported && !lost.compromised {
		op.Warnings = append(op.Warnings, "if the credential was stolen, also run: "+lost.escalate)
	}
	op.Warnings = append(op.Warnings, c.remainingAccess(lost, from)...)
	uncounted := c.uncountedWarnings(v, "")
	d.Certificates.Incomplete = d.Certificates.Incomplete || len(uncounted) > 0
	if lost.compromised {
		op.Warnings = append(op.Warnings, uncounted...)
	}
	if lost.compromised && len(d.Tokens)+len(d.ACMEAccounts)+len(d.JoinTokens) > 0 {
		op.Next = append(op.Next, "chancery log list")
	}
}

func describeEndedProposals(op *wire.Operation, lost lostSources, from *state.Derived) {
	for _, p := range lost.before.ProposalsEndedBy(from) {
		if p.ID != op.Proposal { // which has made this report
			op.Derived.Proposals = append(op.Derived.Proposals, p.ID)
		}
	}
	fate := "are rejected"
	if op.Plan {
		fate = "would be rejected"
	}
	if ids := op.Derived.Proposals; len(ids) > 0 {
		op.Warnings = append(op.Warnings, fmt.Sprintf("the proposals opened with %s %s: %s", lost.String(), fate, abbreviate(ids)))
	}
}

// endsWithSource reports whether a routine revocation of the sources ends a token that was derived from them.
func endsWithSource(t *lifecycle.Token, sources []lifecycle.Source) bool {
	// A label alone proves nothing, because token create accepts any.
	isLogin := t.Label == command.LoginLabel && t.Source.Kind() == lifecycle.FromSSHKey &&
		(slices.Contains(sources, t.Source) || slices.Contains(sources, t.Source.UsedBy(t.Principal)))
	return t.Created.By == t.Principal && (isLogin || authority.MayBeSession(t)) || slices.Contains(sources, lifecycle.FromPrincipal.Of(t.Principal))
}

func abbreviate(ids []string) string {
	if len(ids) > maxListedIDs {
		return fmt.Sprintf("%s and %d more", strings.Join(ids[:maxListedIDs], ", "), len(ids)-maxListedIDs)
	}
	return strings.Join(ids, ", ")
}

// describeDerivedCertificates only warns if it cannot count, because the change has been committed.
func (c *call) describeDerivedCertificates(op *wire.Operation, lost lostSources, from *state.Derived) {
	var recorded, unrecorded []lifecycle.Source
	for _, s := range lost.sources {
		if s.Kind() == lifecycle.FromUnrecorded {
			unrecorded = append(unrecorded, s)
		} else {
			recorded = append(recorded, s)
		}
	}
	for _, s := range from.Sources {
		unrecorded = append(unrecorded, lost.before.UnrecordedUses(s)...)
	}
	slices.Sort(unrecorded)
	unrecorded = slices.Compact(unrecorded)

	v, d := c.Service.View(), op.Derived
	renewal := "can no longer renew themselves"
	if op.Plan {
		renewal = "would no longer be able to renew themselves"
	}
	fate := "stay valid, and X.509 and SSH host certificates can still renew themselves"
	if lost.ssoOnly {
		fate = "stay valid, but " + renewal
	}
	if lost.compromised {
		fate = renewal + ", but stay valid: renew the legitimate ones with a new credential, then revoke the rest with cert revoke --source"
	}
	if lost.sources[0].Kind() == lifecycle.FromPerson {
		fate = renewal + ". token revoke --person revokes the person's own. If any belong to services, renew those with a new credential, then use cert revoke --source"
	}
	count := func(sources []lifecycle.Source, which string) (live wire.LiveCertificates) {
		if len(sources) == 0 {
			return live
		}
		live, err := countLiveCertificates(v, queryDerived(lost.before, sources...), c.now())
		if live != (wire.LiveCertificates{}) {
			op.Warnings = append(op.Warnings, describeCount(live, err, which+" "+fate))
		}
		return live
	}
	d.Certificates = count(recorded, "derived from "+lost.String())
	d.Unrecorded = count(unrecorded, fmt.Sprintf("from before state format 6 may be derived from %s; they", lost.String()))
	for _, s := range recorded[:min(len(recorded), maxListedIDs)] {
		if d.Certificates != (wire.LiveCertificates{}) {
			op.Next = append(op.Next, "chancery cert list --source "+shell.Quote(s))
		}
	}
	for _, s := range unrecorded[:min(len(unrecorded), maxListedIDs)] {
		if d.Unrecorded != (wire.LiveCertificates{}) {
			op.Next = append(op.Next, "chancery cert list --source "+shell.Quote(s))
		}
	}
}

// queryDerived selects the certificates that were derived from the sources. If they have one
// requester, the query uses that index.
func queryDerived(v *state.View, sources ...lifecycle.Source) state.CertQuery {
	q := state.CertQuery{Derived: v.DerivedFrom(sources...)}
	var requesters []string
	for _, s := range q.Derived.Sources {
		requesters = append(requesters, requesterOf(v, s))
	}
	if requesters = slices.Compact(requesters); len(requesters) == 1 {
		q.Requester = requesters[0]
	}
	return q
}

// requesterOf returns the only principal whose certificates can have the source, or "" if there may be several.
func requesterOf(v *state.View, s lifecycle.Source) string {
	if t := v.Token(s.Name()); t != nil && s.Kind() == lifecycle.FromToken {
		return t.Principal
	}
	if s.Kind() == lifecycle.FromUnrecorded {
		return s.Name()
	}
	return s.Principal()
}

// filterBySource restricts a query to the source in the request, if there is one. A node may be
// specified by name, and a JWT rule by its text.
func (c *call) filterBySource(q *state.CertQuery) error {
	if !c.query.Has(wire.QuerySource) {
		return nil
	}
	s, err := resolvePersonSource(c.snap.View, lifecycle.Source(c.query.Get(wire.QuerySource)))
	if err != nil {
		return err
	}
	if rule, err := lifecycle.ParseRule(s.Name()); err == nil && s.Kind() == lifecycle.FromJWTRule {
		s = rule.Source()
	}
	if err := s.Check(); err != nil {
		return wire.Errorf(wire.Invalid, "%v", err)
	}
	if s.Kind() == lifecycle.FromNode {
		id, err := c.nodeID(s.Name())
		if err != nil {
			return err
		}
		s = id.Source()
	}
	if s.Kind() == lifecycle.FromToken && c.snap.Token(s.Name()) == nil {
		return wire.Errorf(wire.TokenNotFound, "there is no token %.80q", s.Name()).WithHint("chancery token list")
	}
	derived := queryDerived(c.snap.View, s)
	q.Derived, q.Requester = derived.Derived, cmp.Or(q.Requester, derived.Requester)
	return nil
}

// countLiveCertificates counts the results of q that are neither expired nor revoked.
func countLiveCertificates(v *state.View, q state.CertQuery, now lifecycle.Instant) (live wire.LiveCertificates, err error) {
	live.Incomplete, err = eachLiveCertificate(v, q, now, func(c *lifecycle.Certificate) {
		if c.SSH() {
			live.SSH++
		} else {
			live.X509++
		}
	})
	return live, err
}

// eachLiveCertificate calls fn for the results of q that are neither expired nor revoked, on at most
// maxLiveCertPages pages.
func eachLiveCertificate(v *state.View, q state.CertQuery, now lifecycle.Instant, fn func(*lifecycle.Certificate)) (incomplete bool, err error) {
	q.From, q.States, q.Limit = now, []lifecycle.CertState{lifecycle.CertIssued}, state.MaxCertPage
	for range maxLiveCertPages {
		page, err := v.FindCertificates(q)
		if err != nil {
			return true, err
		}
		for _, c := range page.Certificates {
			fn(c)
		}
		if q.Cursor = page.Next; q.Cursor == "" {
			return false, nil
		}
	}
	return true, nil
}

// describeCount returns a sentence about the result of countLiveCertificates.
func describeCount(live wire.LiveCertificates, err error, predicate string) string {
	text := fmt.Sprintf("%d X.509 and %d SSH certificates %s", live.X509, live.SSH, predicate)
	if live.Incomplete {
		text = "at least " + text
	}
	if err != nil {
		text += fmt.Sprintf(" (counting failed: %v)", err)
	}
	return text
}
