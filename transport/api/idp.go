package api

import (
	"cmp"
	"encoding/base64"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func init() {
	declare(reading[wire.List[wire.IDP]]("idp.list", wire.PathIDPs, "List identity providers", (*call).listIDPs, paged...))
	declare(changing("idp.add", wire.PathIDPs, "Add an identity provider, whose tokens stand for principals, or change one", (*call).addIDP))
	declare(reading[wire.IDP]("idp.show", wire.PathIDP, "An identity provider", (*call).showIDP))
	declare(changing("idp.remove", wire.PathRemoveIDP, "End an identity provider", (*call).removeIDP,
		effects(func(p *planned, c *command.RemoveIDP) { idpRemovalEffects(p.say, p.v, c.Name) })))
}

func idpView(p *lifecycle.IDP) wire.IDP {
	w := wire.IDP{Name: p.Name, Issuer: p.Issuer, Audience: p.Audience, Source: p.Source, Keys: []wire.IDPKey{}, KeysAt: wire.Time(p.KeysAt), Created: origin(p.Created), CA: p.CA}
	w.Source = cmp.Or(w.Source, "discovery")
	for _, k := range p.PublicKeys() {
		w.Keys = append(w.Keys, wire.IDPKey{KID: k.KID, Alg: wire.Text(k.Alg), PublicKey: base64.StdEncoding.EncodeToString(k.SPKI)})
	}
	return w
}

func (c *call) listIDPs() (any, error) {
	return pageOf(c, c.snap.IDPs(), func(p *lifecycle.IDP) string { return p.Name }, idpView)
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
	r, err := c.Service.AddIDP(c.r.Context(), req, body)
	r.Warnings = append(r.Warnings, skipped...)
	return c.operation(requested{subject: in.Name, comment: in.Comment}, r, err)
}

func (c *call) removeIDP(req authority.Request, _ *nothing) (any, error) {
	if err := lifecycle.CheckName("identity provider", c.name()); err != nil {
		return nil, wire.Errorf(wire.Invalid, "%v", err)
	}
	r, err := c.Service.RemoveIDP(c.r.Context(), req, c.name())
	return c.operation(requested{subject: c.name()}, r, err)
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
