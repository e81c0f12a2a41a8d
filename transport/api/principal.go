package api

import (
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func init() {
	declare(reading[wire.List[wire.Principal]]("principal.list", wire.PathPrincipals, "List principals", (*call).listPrincipals, paged...).scoped().forConsole().
		omits("principals", permission.PrincipalRead))
	declare(changing("principal.add", wire.PathPrincipals, "Add a principal, or change one", (*call).addPrincipal,
		about[*command.AddPrincipal]{
			effects: func(p *planned, c *command.AddPrincipal) {
				principalEffects(p.say, p.v.Principal(c.Principal.Name), c.Principal)
				sourceEffects(p, state.ReportedSources(c.Principal.Name, c.Compromised))
			},
			progress: describeApprovedReport,
		}))
	declare(reading[wire.Principal]("principal.show", wire.PathPrincipal, "A principal", (*call).showPrincipal).scoped().forConsole())
	declare(changing("principal.revoke", wire.PathRevokePrincipal, "End a principal and its tokens", (*call).revokePrincipal,
		about[*command.RevokePrincipal]{
			effects: func(p *planned, c *command.RevokePrincipal) {
				p.say("%s would be nobody from then on: its tokens end, its certificates and SSH keys no longer log in to this cluster, and the name never comes back", c.Name)
			},
			preview: func(c *call, op *wire.Operation, p *planned, r *command.RevokePrincipal) error {
				c.describeLiveCertificates(op, p.v, r.Name)
				c.describeOwnedKeys(op, p.v, r.Name)
				return nil
			},
			progress: func(c *call, op *wire.Operation, done applied) {
				c.describeLiveCertificates(op, done.v, done.outcome.Subject)
				c.describeOwnedKeys(op, done.v, done.outcome.Subject)
			},
		}))
	declare(reading[wire.List[wire.Token]]("token.list", wire.PathTokens, "List tokens: one's own, or all", (*call).listTokens, with(paged, wire.QueryActor, wire.QueryPerson)...).
		omits("the tokens and ACME accounts of others", permission.TokenEdit))
	declare(changing("token.create", wire.PathTokens, "Make a bearer token; its secret is in the answer and nowhere else", (*call).createToken, effects(tokenEffects)).answers(of[wire.CreatedToken]()))
	declare(reading[wire.Token]("token.show", wire.PathToken, "A token without its secret", (*call).showToken))
	declare(changing("token.revoke", wire.PathRevokeToken, "End a token", (*call).revokeToken,
		effects(func(p *planned, c *command.RevokeToken) {
			if t := p.v.Token(c.ID); t != nil && t.Account != nil {
				p.say("ACME account %s of %s would be revoked; its certificates would stay valid", t.ID, t.Principal)
			} else if t != nil {
				p.say("token %s of %s would be revoked", t.ID, t.Principal)
			}
		})).forSignOut())
	declare(posting("login.challenge", wire.PathChallenge, "Ask for a text to sign", (*call).challenge).ofKind(entry, wire.MaxLoginBytes).answers(of[wire.Challenge]()))
	declare(posting("login", wire.PathLogin, "Trade a signed challenge for a token", (*call).login).ofKind(entry, wire.MaxLoginBytes).answers(of[wire.Login]()))
	declare(reading[wire.WhoAmI]("auth.whoami", wire.PathWhoAmI, "Who the caller is taken for", (*call).whoAmI).forConsole())
	declare(posting("auth.renew", wire.PathRenewCert, "A new certificate for the key of the caller's own, until 30 days after its end", (*call).renewCredential).
		ofKind(read, wire.MaxLoginBytes).answers(of[wire.Credential]()).acceptsExpired())
}

// page returns one page of a list that is sorted by name. The cursor is the name at which the
// next page begins.
func page[T any](c *call, all []T, name func(T) string) (items []T, next wire.Text, err error) {
	limit, err := c.limit()
	if err != nil {
		return nil, "", err
	}
	from := c.query.Get(wire.QueryCursor)
	at := sort.Search(len(all), func(i int) bool { return name(all[i]) >= from })
	all = all[at:]
	if len(all) > limit {
		next, all = wire.Text(name(all[limit])), all[:limit]
	}
	return all, next, nil
}

// pageOrAll is page if the request has a limit or a cursor, and otherwise returns the whole
// list. It is for short lists that callers expect to be complete.
func pageOrAll[T any](c *call, all []T, name func(T) string) (items []T, next wire.Text, err error) {
	if !c.query.Has(wire.QueryLimit) && !c.query.Has(wire.QueryCursor) {
		return all, "", nil
	}
	return page(c, all, name)
}

// pageOf returns the answer for one page of a list. view makes an item of it.
func pageOf[T, W any](c *call, all []T, name func(T) string, view func(T) W) (wire.List[W], error) {
	rows, next, err := page(c, all, name)
	items := make([]W, len(rows))
	for i, row := range rows {
		items[i] = view(row)
	}
	return listOf(c, items, next), err
}

// listOf returns the answer for a list, with the warnings about the caller's roles and filters.
// A handler appends its own.
func listOf[T any](c *call, items []T, next wire.Text) wire.List[T] {
	l := wire.List[T]{Items: items, Next: next, Position: new(transport.Position(c.snap.Position())), AsOf: wire.AsTime(c.snap.AsOf), Warnings: c.roleWarnings()}
	if len(items) == 0 && c.query.Get(wire.QueryCursor) == "" {
		l.Warnings = append(l.Warnings, c.unknownNameWarnings()...)
	}
	return l
}

func (c *call) principal(p *lifecycle.Principal, tokens int) wire.Principal {
	w := wire.Principal{Name: p.Name, Kind: p.Kind, Roles: roles(p), SSHKeys: notNil(p.SSHKeys), Certs: notNil(p.Certs), JWTs: []string{}, Team: p.Team, SSOOnly: p.SSOOnly,
		Created: origin(p.Created), RevokedAt: wire.Time(p.RevokedAt), RevokedBy: wire.Text(p.RevokedBy), CompromisedKeys: c.snap.ReportedKeysOf(p.Name), Tokens: tokens}
	for _, i := range p.Identities {
		w.JWTs = append(w.JWTs, i.String())
		if !i.Extended {
			w.ExactJWTs = append(w.ExactJWTs, i.String())
		}
	}
	return w
}

// countValidTokens returns the number of each principal's valid tokens.
func (c *call) countValidTokens() map[string]int {
	counts, now := map[string]int{}, c.now()
	for _, t := range c.snap.Tokens() {
		if t.RevokedAt == 0 && now < t.ExpiresAt {
			counts[t.Principal]++
		}
	}
	return counts
}

func roles(p *lifecycle.Principal) []string {
	out := []string{}
	for _, g := range p.Grants {
		out = append(out, g.String())
	}
	return out
}

// notNil returns an empty list for nil, so that JSON has [] and not null.
func notNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

func (c *call) listPrincipals() (any, error) {
	all, caller := c.snap.Principals(), c.snap.Principal(c.caller.Principal)
	verb := permission.PrincipalRead
	if state.IsTeamLead(caller) && !access.Decide(caller, verb, "").Allowed {
		verb, all = permission.PrincipalTeam, slices.DeleteFunc(all, func(p *lifecycle.Principal) bool { return !state.InTeamOf(caller, p) })
	}
	if err := c.may(verb, ""); err != nil {
		return nil, err
	}
	tokens := c.countValidTokens()
	return pageOf(c, all, func(p *lifecycle.Principal) string { return p.Name },
		func(p *lifecycle.Principal) wire.Principal { return c.principal(p, tokens[p.Name]) })
}

func (c *call) showPrincipal() (any, error) {
	name := c.name()
	// Everybody may read their own entry, and a team lead those of the team.
	if name != c.caller.Principal && !state.InTeamOf(c.snap.Principal(c.caller.Principal), c.snap.Principal(name)) {
		if err := c.may(permission.PrincipalRead, ""); err != nil {
			return nil, err
		}
	}
	p, err := authority.FindPrincipal(c.snap.View, name)
	if err != nil {
		return nil, err
	}
	return c.principal(p, c.countValidTokens()[p.Name]), nil
}

func (c *call) addPrincipal(req authority.Request, in *wire.AddPrincipal) (any, error) {
	req.Comment = in.Comment
	rec, err := translate.Principal(in)
	if err != nil {
		return nil, err
	}
	before := c.Service.View()
	var r authority.Result
	switch {
	case in.Add && in.Take, in.Replace && (in.Add || in.Take):
		return nil, wire.Errorf(wire.Invalid, "only one of add, take and replace can be meant")
	case in.Compromised && !in.Take:
		return nil, wire.Errorf(wire.Invalid, "compromised requires take")
	case in.Compromised:
		return c.ungrantCompromised(req, rec)
	case in.Add:
		r, err = c.Service.GrantPrincipal(c.r.Context(), req, rec)
	case in.Take:
		r, err = c.Service.UngrantPrincipal(c.r.Context(), req, rec)
	default:
		r, err = c.Service.AddPrincipal(c.r.Context(), req, rec, in.Replace)
	}
	next, _ := r.Change.(*command.AddPrincipal)
	removed := before.LimitToPrincipal(removedCredentials(before.Principal(in.Name), r.Change), in.Name)
	r.Warnings = append(r.Warnings, proposedReportWarnings(before, in.Name, removed)...)
	return c.revocation(requested{subject: in.Name, comment: in.Comment}, r, err, lostSources{before: before, sources: removed,
		ssoOnly:  next != nil && next.Principal.SSOOnly,
		escalate: "chancery principal ungrant " + in.Name + " --compromised, with its --ssh-key, --cert-of or --jwt"})
}

// removedCredentials returns the credentials of old that a change removes.
func removedCredentials(old *lifecycle.Principal, change command.Body) []lifecycle.Source {
	next, ok := change.(*command.AddPrincipal)
	if !ok || old == nil {
		return nil
	}
	kept := state.CredentialsOf(&lifecycle.Principal{SSHKeys: next.Principal.SSHKeys, Certs: next.Principal.Certs, Identities: next.Principal.Identities})
	removed := slices.DeleteFunc(state.CredentialsOf(old), func(s lifecycle.Source) bool { return slices.Contains(kept, s) })
	if len(removed) == 0 {
		return nil
	}
	return append(removed, lifecycle.FromUnrecorded.Of(old.Name))
}

func (c *call) revokePrincipal(req authority.Request, _ *nothing) (any, error) {
	if err := lifecycle.CheckPrincipalName(c.name()); err != nil {
		return nil, wire.Errorf(wire.Invalid, "%v", err)
	}
	lost := lostSources{before: c.Service.View(), sources: []lifecycle.Source{lifecycle.FromPrincipal.Of(c.name())}, escalate: "chancery principal revoke " + c.name() + " --compromised"}
	r, err := c.Service.RevokePrincipal(c.r.Context(), req, c.name())
	r.Warnings = append(r.Warnings, proposedReportWarnings(lost.before, c.name(), lost.sources)...)
	return c.revocation(requested{subject: c.name()}, r, err, lost)
}

func tokenView(t *lifecycle.Token) wire.Token {
	w := wire.Token{ID: t.ID, Principal: t.Principal, Label: t.Label, ExpiresAt: wire.Time(t.ExpiresAt), Created: origin(t.Created), RevokedAt: wire.Time(t.RevokedAt),
		Unsigned: t.Unsigned, Source: t.Source.Credential(), PersonID: t.Person, PersonSub: t.PersonSub}
	if !t.SigningKeyEnded {
		w.SigningKey = t.SigningKey
	}
	if a := t.Account; a != nil {
		w.ACME = &wire.TokenAccount{Issuer: string(a.Issuer), Contact: append([]string{}, a.Contact...)}
		w.ExpiresAt = 0 // it ends with its principal
	}
	return w
}

func (c *call) listTokens() (any, error) {
	of := c.query.Get(wire.QueryActor)
	person, err := c.queriedPerson()
	if err != nil {
		return nil, err
	}
	var derived *state.Derived
	if person != "" {
		derived = c.snap.DerivedFrom(person.Source())
	}
	var mine []*lifecycle.Token
	for _, t := range c.Service.Tokens(c.snap.View, c.caller) {
		if (of == "" || of == t.Principal) && (derived == nil || derived.Includes(lifecycle.FromToken.Of(t.ID))) {
			mine = append(mine, t)
		}
	}
	l, err := pageOf(c, mine, func(t *lifecycle.Token) string { return t.ID }, tokenView)
	l.Warnings = append(l.Warnings, c.retentionWarnings("expired tokens", state.ExpiredTokenKept)...)
	return l, err
}

func (c *call) showToken() (any, error) {
	for _, t := range c.Service.Tokens(c.snap.View, c.caller) {
		if t.ID == c.name() {
			return tokenView(t), nil
		}
	}
	return nil, wire.Errorf(wire.TokenNotFound, "there is no token %.80q that you may see", c.name()).WithHint("chancery token list")
}

func (c *call) createToken(req authority.Request, in *wire.CreateToken) (any, error) {
	if in.Principal == "" {
		return nil, wire.Errorf(wire.Invalid, "a token needs its principal")
	}
	r, secret, err := c.Service.CreateToken(c.r.Context(), req, in.Principal, in.Label, in.TTL)
	if err != nil {
		return c.operation(requested{}, r, err)
	}
	out := wire.CreatedToken{Secret: secret, RequestID: r.RequestID}
	out.Token, out.Position = c.createdToken(r), c.newPosition()
	if plan, op := proposedSecret[*command.AddToken](c, r); op != nil {
		out.ID, out.ExpiresAt, out.Approval = plan.ID, wire.Time(plan.ExpiresAt), op
		out.SigningKey = plan.SigningKey
	}
	if out.Principal == "" {
		out.Principal, out.Label = in.Principal, in.Label
	}
	return out, nil
}

// createdToken returns the token that a request made, an empty one for a plan.
func (c *call) createdToken(r authority.Result) wire.Token {
	c.markReplay(r.Outcome.Replayed)
	if t := c.Service.View().Token(r.Outcome.Subject); t != nil && !r.DryRun {
		return tokenView(t)
	}
	return wire.Token{Created: wire.Origin{Approvals: []wire.Approval{}}}
}

// newPosition returns the position after a change.
func (c *call) newPosition() wire.Position {
	c.snap.View = c.Service.View()
	return transport.Position(c.snap.Position())
}

func (c *call) revokeToken(req authority.Request, _ *nothing) (any, error) {
	lost := lostSources{before: c.Service.View(), sources: []lifecycle.Source{lifecycle.FromToken.Of(c.name())}, escalate: "chancery token revoke " + c.name() + " --compromised"}
	r, err := c.Service.RevokeToken(c.r.Context(), req, c.name())
	if t := lost.before.Token(c.name()); t != nil && t.Account != nil {
		return c.operation(requested{subject: c.name()}, r, err) // its certificates cannot renew themselves without it
	}
	return c.revocation(requested{subject: c.name()}, r, err, lost)
}

// challenge makes a login challenge for a principal, given by name or by the fingerprint of
// an SSH key.
func (c *call) challenge(in *wire.ChallengeRequest) (any, error) {
	name := in.Principal
	if (name == "") == (in.Fingerprint == "") {
		return nil, wire.Errorf(wire.Invalid, "send either principal or fingerprint")
	}
	if in.Fingerprint != "" {
		if name = c.byFingerprint(in.Fingerprint); name == "" {
			return nil, wire.Errorf(wire.LoginFailed, "no principal has this SSH key").
				WithHint("if it was reported as compromised, create a new key; an admin adds a key with: chancery principal grant NAME --ssh-key FILE")
		}
	}
	_, text, expires, err := c.Service.Challenge(name)
	if err != nil {
		return nil, err
	}
	out := wire.Challenge{Challenge: text, Namespace: authority.LoginNamespace, ExpiresAt: wire.Time(expires)}
	if cluster := c.Service.View().Cluster(); cluster.Settings.RequiresSignatures() {
		out.SignedToken = &wire.SignedToken{Cluster: cluster.ID, Epoch: cluster.Epoch, Principal: name, ExpiresAt: wire.Time(c.Service.Now().Add(c.Service.LoginTTL()))}
	}
	return out, nil
}

func (c *call) byFingerprint(fingerprint string) string {
	for _, p := range c.Service.View().Principals() {
		if p.RevokedAt != 0 {
			continue
		}
		for _, line := range p.SSHKeys {
			if k, err := sshsig.ParseAuthorizedKey(line); err == nil && k.Fingerprint() == fingerprint {
				return p.Name
			}
		}
	}
	return ""
}

func (c *call) login(in *wire.LoginRequest) (any, error) {
	if err := c.takeRequestID(); err != nil {
		return nil, err
	}
	req, err := c.request(in)
	if err != nil {
		return nil, err
	}
	req.Caller = authority.Caller{Remote: c.r.RemoteAddr}
	r, token, err := c.Service.Login(c.r.Context(), req, nonce(in.Challenge), in.Signature)
	if err != nil {
		if e := transport.Failure(err); e.Code == wire.Unauthenticated {
			e.Code = wire.LoginFailed
			return nil, e.WithHint("chancery login --ssh-key FILE")
		}
		return nil, err
	}
	t := c.createdToken(r)
	return wire.Login{Principal: t.Principal, TokenID: t.ID, Token: token, ExpiresAt: t.ExpiresAt, Position: c.newPosition()}, nil
}

// nonce returns the nonce line of a challenge. The leader checks the signature over its own
// copy of the text.
func nonce(challenge string) string {
	for line := range strings.Lines(challenge) {
		if v, ok := strings.CutPrefix(line, "nonce: "); ok {
			return strings.TrimSuffix(v, "\n")
		}
	}
	return ""
}

// renewWithin is how long after its expiry a client certificate can be renewed.
const renewWithin = 30 * 24 * time.Hour

// renewCredential needs only the private key, which the handshake has proven: the principal's
// rights in the state are bound to this key.
func (c *call) renewCredential(*wire.RenewCredential) (any, error) {
	if c.caller.TokenID != "" || c.caller.Admission.IDP != "" || c.r.TLS == nil || len(c.r.TLS.PeerCertificates) == 0 {
		return nil, wire.Errorf(wire.Invalid, "a client certificate is renewed by whoever shows it, and this is a token").WithHint("chancery token create, or chancery login")
	}
	if c.Certify == nil {
		return nil, wire.Errorf(wire.NotAvailable, "this node cannot make certificates for principals").WithHint("try another node")
	}
	cert, err := c.Certify(c.caller.Principal, c.r.TLS.PeerCertificates[0].PublicKey)
	if err != nil {
		return nil, err
	}
	c.Logger.Info("renewed a principal's certificate", "principal", c.caller.Principal, "expires_at", cert.NotAfter)
	return wire.Credential{Principal: c.caller.Principal, ExpiresAt: wire.AsTime(cert.NotAfter),
		Certificate: pemOf(cert.Raw)}, nil
}

func (c *call) whoAmI() (any, error) {
	p := c.snap.Principal(c.caller.Principal)
	out := wire.WhoAmI{Principal: p.Name, Kind: p.Kind, Roles: roles(p), Via: "certificate", TokenID: wire.Text(c.caller.TokenID),
		Person: c.caller.Person.Name(), PersonID: c.caller.Person, PersonSub: c.caller.PersonSub, Cluster: c.snap.Cluster().Name, Node: c.Node, Position: transport.Position(c.snap.Position())}
	if a := c.caller.Admission; a.IDP != "" {
		out.Via, out.IDP, out.ExpiresAt = "token", wire.Text(a.IDP), wire.Time(a.ExpiresAt)
	} else if c.caller.TokenID != "" {
		out.Via, out.TokenKey = "token", c.caller.TokenKey(c.snap.View)
		if t := c.snap.Token(c.caller.TokenID); t != nil {
			out.ExpiresAt = wire.Time(t.ExpiresAt)
		}
	} else {
		out.ExpiresAt = wire.AsTime(c.r.TLS.PeerCertificates[0].NotAfter)
	}
	return out, nil
}

func principalEffects(say func(string, ...any), old *lifecycle.Principal, now command.PrincipalRecord) {
	if old == nil {
		say("%s would be added with the roles %s", now.Name, grantText(now.Grants))
		say("%s would log in and approve with %d SSH keys, and call with %d certificates", now.Name, len(now.SSHKeys), len(now.Certs))
		exchanged(say, now.Name, "JWT identity", nil, identityTexts(now.Identities))
		if now.SSOOnly {
			say("%s could log in only with single sign-on", now.Name)
		}
		return
	}
	if now.SSOOnly && !old.SSOOnly {
		say("%s could log in only with single sign-on, and its API tokens and ACME accounts would be revoked", now.Name)
	} else if old.SSOOnly && !now.SSOOnly {
		say("%s could log in without single sign-on again", now.Name)
	}
	if was, is := grantText(old.Grants), grantText(now.Grants); was != is {
		say("%s would have the roles %s, now %s", now.Name, is, was)
	}
	exchanged(say, now.Name, "SSH key", old.SSHKeys, now.SSHKeys)
	exchanged(say, now.Name, "certificate", old.Certs, now.Certs)
	exchanged(say, now.Name, "JWT identity", identityTexts(old.Identities), identityTexts(now.Identities))
}

func identityTexts(identities []lifecycle.Identity) (texts []string) {
	for _, i := range identities {
		texts = append(texts, i.String())
	}
	return texts
}

func grantText(grants []lifecycle.Grant) string {
	if len(grants) == 0 {
		return "none"
	}
	var parts []string
	for _, g := range grants {
		parts = append(parts, g.String())
	}
	return strings.Join(parts, " ")
}

// describeLiveCertificates reports the certificates that outlive a revoked principal. A failed
// count is only a warning, because the revocation has already been committed.
func (a *API) describeLiveCertificates(op *wire.Operation, v *state.View, principal string) {
	live, err := countLiveCertificates(v, state.CertQuery{Requester: principal}, lifecycle.Instant(a.Clock().UnixMilli()))
	unstored, none := a.uncountedWarnings(v, ""), live == wire.LiveCertificates{}
	live.Incomplete = live.Incomplete || unstored != nil
	op.LiveCertificates = &live
	if none {
		for _, w := range unstored {
			op.Warnings = append(op.Warnings, fmt.Sprintf("%s has no valid stored certificates; %s", principal, w))
		}
		return
	}
	warning := describeCount(live, err, "issued to "+principal+" stay valid until they expire or are revoked")
	op.Warnings = append(append(op.Warnings, warning), unstored...)
	op.Next = append(op.Next, fmt.Sprintf("chancery cert revoke --requester %s --reason %s", principal, lifecycle.PrivilegeWithdrawn))
}
