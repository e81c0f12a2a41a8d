package client

import (
	"encoding/base64"
	"net/http"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

// BasedOn declares that a change was built from read, the object that the change replaces. If the
// cluster stores other values, the change fails with wire.PreconditionFailed and is not signed. That
// covers both a concurrent change and a node that falsified the read.
//
// Call BasedOn before you edit read. A nil profile means that it does not exist. If you supply all
// keys of an identity provider yourself, set its Keys to nil.
func BasedOn[T wire.Cluster | wire.Policy | wire.ConsumerView | wire.Principal | wire.IDP | wire.Profile | wire.Issuer](read *T) Option {
	var stores command.Body
	if read != nil {
		stores = commandThatStores(read)
	}
	digest := compose.ReadDigest(stores)
	return func(c *call) { c.header.Set(wire.HeaderRead, digest) }
}

// commandThatStores converts a response to the argument of compose.ReadDigest. It ignores parse
// errors, because a value that does not parse cannot match the stored one.
func commandThatStores(response any) command.Body {
	switch r := response.(type) {
	case *wire.Cluster:
		return &command.SetSettings{Settings: r.Settings}
	case *wire.Policy:
		return translate.SetPolicy(r.Key, &wire.SetPolicy{Policy: r.Policy, Owner: r.Owner, BusinessReason: r.BusinessReason, Labels: r.Labels})
	case *wire.Issuer:
		return &command.SetIssuer{Issuer: lifecycle.KeyID(r.Name), Terms: r.Terms}
	case *wire.Profile:
		terms := r.Terms
		if slices.Equal(terms.ExtendedUsage, []string{compose.AnyPurpose}) {
			terms.ExtendedUsage = nil
		}
		return &command.SetProfile{Name: r.Name, Terms: terms}
	case *wire.ConsumerView:
		record := command.ConsumerRecord{Name: r.Name, Owner: r.Owner, Contact: r.Contact, Class: r.Class, Expect: r.Expect, Lifetime: r.Lifetime, Ephemeral: r.Ephemeral,
			TestIdentity: translate.TestIdentity(r.TestIdentity), ClientsOnly: r.ClientsOnly, NoProbe: r.NoProbe}
		for _, k := range r.Keys {
			record.Keys = append(record.Keys, lifecycle.KeyID(k.Key))
		}
		return &command.UpdateConsumer{Consumer: record}
	case *wire.Principal:
		record := command.PrincipalRecord{Name: r.Name, Kind: r.Kind, SSHKeys: r.SSHKeys, Certs: r.Certs, SSOOnly: r.SSOOnly}
		for _, role := range r.Roles {
			grant, _ := lifecycle.ParseGrant(role)
			record.Grants = append(record.Grants, grant)
		}
		record.Identities = identitiesOf(r)
		return &command.AddPrincipal{Principal: record}
	case *wire.IDP:
		c := &command.AddIDP{Name: r.Name, Issuer: r.Issuer, Audience: r.Audience, CA: r.CA}
		if r.SSO {
			c.SSO = &lifecycle.SSO{Scopes: r.Scopes, PersonClaim: r.PersonClaim, ClientSecret: r.ClientSecret}
		}
		if r.Source != "discovery" {
			c.Source = r.Source
		}
		for _, k := range r.Keys {
			spki, _ := base64.StdEncoding.DecodeString(k.PublicKey)
			c.Keys = append(c.Keys, lifecycle.IDPKey{KID: k.KID, Alg: string(k.Alg), SPKI: spki})
		}
		if r.Keys != nil && len(r.Keys) == 0 {
			c.Keys = lifecycle.EmptyIDPKeys()
		}
		return c
	}
	return nil
}

func identitiesOf(p *wire.Principal) (rules []lifecycle.Identity) {
	exact := slices.Clone(p.ExactJWTs)
	for _, text := range p.JWTs {
		rule, err := lifecycle.ParseIdentity(text)
		if err != nil {
			rule = lifecycle.Identity{IDP: text} // what was parsed so far could be the stored rule
		}
		i := slices.Index(exact, text)
		if rule.Extended = i < 0; !rule.Extended {
			exact = slices.Delete(exact, i, i+1)
		}
		rules = append(rules, rule)
	}
	return rules
}

// rememberRead stores the default of BasedOn for the changes that need IfMatch. Those are always
// built from a read, even if the caller does not pass BasedOn.
func (c *Client) rememberRead(path string, response any) {
	switch response.(type) {
	case *wire.Cluster, *wire.Policy, *wire.ConsumerView:
		c.reads.Store(path, compose.ReadDigest(commandThatStores(response)))
	}
}

// checkRead refuses to sign a change whose base is not what the caller read. The statement contains
// the hash of the base, so Apply rejects the signature if the node falsified both.
func (c *Client) checkRead(cl *call, change *command.Change) error {
	digest := cl.header.Get(wire.HeaderRead)
	if last, ok := c.reads.Load(cl.path); ok && digest == "" && cl.method == http.MethodPut {
		digest = last.(string)
	}
	if digest == "" {
		return nil
	}
	requested, err := command.Requested(change.Body)
	if err != nil || compose.MatchesRead(digest, requested, change.Base.Content) {
		return err
	}
	return wire.Errorf(wire.PreconditionFailed, "the stored object differs from what this client last read, so the change was not signed").
		WithHint("run the command again; if no other request has changed the object, check the nodes for a compromise")
}

// checkNodeNames refuses to sign a change to a node whose ID the caller got by looking up another name.
// The statement contains both name and ID, so Apply rejects the signature if the node lied twice.
func (c *Client) checkNodeNames(change *command.Change) error {
	requested, _ := command.Requested(change.Body) // this client built the plan
	for _, id := range command.NamedNodes(requested) {
		if asked, ok := c.nodeLookups.Load(string(id)); ok && !isNode(asked.(string), change.NodeName(id), string(id)) {
			return translate.ErrPlanMismatch
		}
	}
	return nil
}
