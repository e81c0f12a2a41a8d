package api

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func init() {
	declare(reading[wire.List[wire.IDP]]("idp.list", wire.PathIDPs, "List identity providers", (*call).listIDPs, paged...))
	declare(changing("idp.add", wire.PathIDPs, "Add an identity provider, whose tokens stand for principals, or change one", (*call).addIDP, effects(idpEffects)))
	declare(reading[wire.IDP]("idp.show", wire.PathIDP, "An identity provider", (*call).showIDP))
	declare(changing("idp.remove", wire.PathRemoveIDP, "End an identity provider", (*call).removeIDP,
		effects(func(p *planned, c *command.RemoveIDP) { idpRemovalEffects(p.say, p.v, c.Name) })))
	declare(reading[wire.List[wire.LoginProvider]]("login.providers", wire.PathLoginProviders, "List the identity providers at which people log in", (*call).listLoginProviders).ofKindOpen())
}

func idpView(p *lifecycle.IDP) wire.IDP {
	w := wire.IDP{Name: p.Name, Issuer: p.Issuer, Audience: p.Audience, Source: p.Source, Keys: []wire.IDPKey{}, KeysAt: wire.Time(p.KeysAt), Created: origin(p.Created), CA: p.CA}
	w.Source = cmp.Or(w.Source, "discovery")
	if s := p.SSO; s != nil {
		w.SSO, w.Scopes, w.PersonClaim, w.ClientSecret = true, s.Scopes, s.PersonClaim, s.ClientSecret
	}
	for _, k := range p.PublicKeys() {
		w.Keys = append(w.Keys, wire.IDPKey{KID: k.KID, Alg: wire.Text(k.Alg), PublicKey: base64.StdEncoding.EncodeToString(k.SPKI)})
	}
	return w
}

func (c *call) listIDPs() (any, error) {
	return pageOf(c, c.snap.IDPs(), func(p *lifecycle.IDP) string { return p.Name }, idpView)
}

// loginProviderView describes a provider that has single sign-on.
func loginProviderView(p *lifecycle.IDP) wire.LoginProvider {
	return wire.LoginProvider{Name: p.Name, Issuer: p.Issuer, ClientID: p.Audience, ClientSecret: p.SSO.ClientSecret, Scopes: p.SSO.LoginScopes(), CA: p.CA}
}

// listLoginProviders omits the providers of workloads, because its caller is not authenticated.
func (c *call) listLoginProviders() (any, error) {
	var list wire.List[wire.LoginProvider]
	for _, p := range c.Service.View().IDPs() {
		if p.SSO != nil {
			list.Items = append(list.Items, loginProviderView(p))
		}
	}
	return list, nil
}

func (c *call) showIDP() (any, error) {
	p := c.snap.IDP(c.name())
	if p == nil {
		return nil, wire.Errorf(wire.IDPNotFound, "there is no identity provider %.80q", c.name()).WithHint("chancery idp list")
	}
	return idpView(p), nil
}

func (c *call) addIDP(req authority.Request, in *wire.AddIDP) (any, error) {
	req.Comment = in.Comment
	body, skipped, err := translate.IDP(in)
	if err != nil {
		return nil, err
	}
	before := c.Service.View()
	r, err := c.Service.AddIDP(c.r.Context(), req, body)
	r.Warnings = append(r.Warnings, skipped...)
	if body.SSO != nil && inheritsPeople(before, body) {
		r.Warnings = append(r.Warnings, fmt.Sprintf("a person at %s with the sub or name of an earlier person at %s owns that person's certificates and tokens: "+
			"unless it is the same provider with the same accounts, add it under a new name", body.Issuer, body.Name))
	}
	r.Warnings = append(r.Warnings, fixedKeyWarnings(body)...)
	if in.ClientSecret != "" {
		r.Warnings = append(r.Warnings, "the client secret is published at "+wire.PathLoginProviders+" without authentication: use an OAuth client that can do nothing but log people in")
	}
	return c.operation(requested{subject: in.Name, comment: in.Comment}, r, err)
}

// fixedKeyWarnings warns if a provider's keys come from a file, although it is known to rotate them.
func fixedKeyWarnings(p *command.AddIDP) []string {
	service := managedKubernetes(p.Issuer)
	if service == "" || p.Source != lifecycle.FixedKeys {
		return nil
	}
	return []string{service + " rotates its signing key by itself, and its tokens will then be rejected: " +
		"add the provider again with --replace and without --jwks, so that the nodes fetch its keys"}
}

// managedKubernetes returns the name of the service whose clusters have this issuer, or "".
func managedKubernetes(issuer string) string {
	host, _, _ := strings.Cut(strings.TrimPrefix(strings.ToLower(issuer), "https://"), "/")
	switch {
	case strings.HasPrefix(host, "oidc.eks."), strings.HasPrefix(host, "oidc-eks."):
		return "EKS"
	case host == "container.googleapis.com":
		return "GKE"
	case strings.HasSuffix(host, "oic.prod-aks.azure.com"):
		return "AKS"
	}
	return ""
}

// inheritsPeople reports whether people may have logged in under a provider's name at another issuer.
// The issuer of a removed provider is unknown.
func inheritsPeople(v *state.View, next *command.AddIDP) bool {
	switch old := v.IDP(next.Name); {
	case old == nil:
		return v.KnowsSource(lifecycle.FromIDP.Of(next.Name))
	case old.SSO == nil:
		return len(v.PersonNames(next.Name)) > 0
	default:
		return old.Issuer != next.Issuer
	}
}

func (c *call) removeIDP(req authority.Request, _ *nothing) (any, error) {
	if err := lifecycle.CheckName("identity provider", c.name()); err != nil {
		return nil, wire.Errorf(wire.Invalid, "%v", err)
	}
	lost := lostSources{before: c.Service.View(), sources: []lifecycle.Source{lifecycle.FromIDP.Of(c.name())}, escalate: "chancery idp remove " + c.name() + " --compromised"}
	r, err := c.Service.RemoveIDP(c.r.Context(), req, c.name())
	return c.revocation(requested{subject: c.name()}, r, err, lost)
}

// idpEffects describes whose JWTs would be accepted, and for which principals.
func idpEffects(p *planned, c *command.AddIDP) {
	what, old, next := "identity provider "+c.Name, p.v.IDP(c.Name), c.Row()
	if old == nil {
		p.say("%s would be added for JWTs with the issuer %s and the audience %s", what, c.Issuer, c.Audience)
		if c.SSO != nil {
			p.say("people could log in at %s, and would be identified by the claim %s", what, c.SSO.PersonClaim)
		}
		exchanged(p.say, what, "key", nil, idpKeyTexts(&next))
		return
	}
	p.say("%s would be replaced", what)
	differences(p.say, what, idpSettings(old), idpSettings(&next), "unset")
	exchanged(p.say, what, "key", idpKeyTexts(old), idpKeyTexts(&next))
	var names []string
	for _, who := range p.v.Principals() {
		if who.RevokedAt == 0 && slices.ContainsFunc(who.Identities, func(i lifecycle.Identity) bool { return i.IDP == c.Name }) {
			names = append(names, who.Name)
		}
	}
	if len(names) > 0 && len(next.PublicKeys()) > 0 {
		p.say("the holder of its keys could log in as %s", truncateKeys(names))
	}
}

// idpSettings returns the fields that a plan compares. The CA appears as in an approver's statement.
func idpSettings(p *lifecycle.IDP) map[string]string {
	settings := map[string]string{"issuer": p.Issuer, "audience": p.Audience, "source": idpView(p).Source}
	if p.CA != "" {
		settings["ca"] = command.IntentDigest([]string{p.CA})
	}
	if s := p.SSO; s != nil {
		settings["sso"], settings["person_claim"], settings["scopes"] = "true", s.PersonClaim, strings.Join(s.LoginScopes(), " ")
		if s.ClientSecret != "" {
			settings["client_secret"] = command.IntentDigest([]string{s.ClientSecret})
		}
	}
	return settings
}

// idpKeyTexts includes the hash of each key, because a replaced key can keep its kid.
func idpKeyTexts(p *lifecycle.IDP) (texts []string) {
	for _, k := range p.PublicKeys() {
		texts = append(texts, fmt.Sprintf("%q (%s, SHA-256 %x)", k.KID, cmp.Or(k.Alg, "any algorithm"), sha256.Sum256(k.SPKI)))
	}
	return texts
}

// idpRemovalEffects lists the logins that are deleted with an identity provider.
func idpRemovalEffects(say func(string, ...any), v *state.View, name string) {
	say("identity provider %s would be removed, and its JWTs rejected", name)
	for _, p := range v.Principals() {
		if p.RevokedAt == 0 {
			kept := slices.DeleteFunc(slices.Clone(p.Identities), func(i lifecycle.Identity) bool { return i.IDP == name })
			exchanged(say, p.Name, "JWT identity", identityTexts(p.Identities), identityTexts(kept))
		}
	}
}
