package translate

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/jwkset"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	register(wire.PathPrincipals, (*builder).addPrincipal)
	register(wire.PathRevokePrincipal, (*builder).revokePrincipal)
	register(wire.PathTokens, (*builder).createToken)
	register(wire.PathBindAccount, (*builder).bindAccount)
	register(wire.PathIDPs, (*builder).addIDP)
	register(wire.PathConsumers, (*builder).registerConsumer)
	register(wire.PathConsumer, (*builder).updateConsumer)
	register(wire.PathEnrolConsumer, (*builder).enrolConsumer)
	register(wire.PathRetireConsumer, (*builder).retireConsumer)
	register(wire.PathWaiveConsumer, (*builder).waiveConsumer)
}

// Principal parses the roles and credentials in a request.
func Principal(in *wire.AddPrincipal) (command.PrincipalRecord, error) {
	r := command.PrincipalRecord{Name: in.Name, Kind: in.Kind, SSHKeys: in.SSHKeys, Certs: in.Certs, SSOOnly: in.SSOOnly}
	for _, role := range in.Roles {
		g, err := lifecycle.ParseGrant(role)
		if err != nil {
			return r, wire.Errorf(wire.Invalid, "%v", err)
		}
		r.Grants = append(r.Grants, g)
	}
	for _, s := range in.JWTs {
		i, err := lifecycle.ParseRule(s)
		if err != nil {
			return r, wire.Errorf(wire.Invalid, "%v", err)
		}
		r.Identities = append(r.Identities, i)
	}
	return r, nil
}

func (b *builder) addPrincipal() command.Body {
	in, old := request[wire.AddPrincipal](b), base[command.PrincipalRecord](b)
	r, err := Principal(in)
	b.fail(err)
	for i, rule := range r.Identities {
		if !in.Take && compose.StaysExact(old.Identities, rule) {
			r.Identities[i] = rule.Exact()
		}
	}
	switch {
	case in.Add:
		compose.Grant(old, &r)
	case in.Take:
		b.require(compose.Ungrant(old, &r))
	default:
		r.Kind = compose.PrincipalKind(&r)
		return &command.AddPrincipal{Principal: r, Replace: in.Replace}
	}
	old.Name = in.Name
	c := &command.AddPrincipal{Principal: *old, Replace: true}
	if in.Compromised {
		c.Compromised = compose.Credentials(&r)
	}
	return c
}

// revokePrincipal is signed only when it bypasses approvals.
func (b *builder) revokePrincipal() command.Body { return &command.RevokePrincipal{Name: b.name} }

func (b *builder) createToken() command.Body {
	in, plan := request[wire.CreateToken](b), planned[command.AddToken](b)
	c := b.newToken(in.Principal, in.Label, b.expiry(plan.ExpiresAt, cmp.Or(in.TTL, compose.TokenTTL)))
	c.SigningKey = b.signingKey(plan.SigningKey)
	return c
}

// signingKey returns the key that the client has generated, or "" if the leader has planned none. Omitting
// the key only narrows what the token can do.
func (b *builder) signingKey(planned string) string {
	if planned == "" {
		return ""
	}
	b.require(planned == b.NewKey)
	return b.NewKey
}

func (b *builder) newToken(principal, label string, expires lifecycle.Instant) *command.AddToken {
	id := compose.NewTokenID()
	b.out.Token = compose.NewToken(wire.TokenPrefix, id)
	hash := sha256.Sum256([]byte(b.out.Token))
	b.out.Signature.TokenID, b.out.Signature.Verifier = id, hash[:]
	return &command.AddToken{ID: id, Principal: principal, Hash: hash[:], Label: label, ExpiresAt: expires}
}

// bindAccount returns no command, because a binding has a statement of its own.
func (b *builder) bindAccount() command.Body {
	in := request[wire.BindAccount](b)
	b.require(command.Kind(b.inputs.Kind) == command.KindAddToken)
	b.out.binding = &compose.Binding{Principal: in.Principal, Issuer: lifecycle.KeyID(in.Issuer), Uses: in.Uses,
		ExpiresAt: b.expiry(planned[command.AddToken](b).ExpiresAt, cmp.Or(in.TTL, compose.BindingTTL))}
	return nil
}

// Login builds the change that creates the actor's token for a login.
func Login(req Request, inputs *wire.SigningInputs, expires lifecycle.Instant) (*Signable, error) {
	b := &builder{Request: req, inputs: inputs}
	body := b.newToken(inputs.Actor, compose.LoginLabel, b.expiry(expires, compose.LoginTTL))
	if b.err != nil {
		return nil, b.err
	}
	return b.finish(body)
}

// IDP converts a request to add an identity provider. skipped explains each key that is left out.
func IDP(in *wire.AddIDP) (c *command.AddIDP, skipped []string, err error) {
	c = &command.AddIDP{Name: in.Name, Issuer: in.Issuer, Audience: in.Audience, CA: in.CA, Source: in.JWKSURL, Replace: in.Replace}
	if c.SSO, err = SSO(in); err != nil {
		return nil, nil, err
	}
	switch {
	case in.JWKS == "":
		return c, nil, nil
	case in.JWKSURL != "":
		return nil, nil, wire.Errorf(wire.Invalid, "the keys are given, or fetched from an address, not both")
	}
	set, err := jwkset.Parse([]byte(in.JWKS))
	if in.Replace && errors.Is(err, jwkset.ErrNoKeys) {
		set.Keys = lifecycle.EmptyIDPKeys()
	} else if err != nil {
		return nil, nil, wire.Errorf(wire.Invalid, "jwks: %v", err)
	}
	c.Source, c.Keys = lifecycle.FixedKeys, set.Keys
	return c, set.Skipped, nil
}

// SSO returns the single sign-on settings in a request, or nil for a provider of workloads.
func SSO(in *wire.AddIDP) (settings *lifecycle.SSO, err error) {
	switch {
	case in.SSO:
		settings = &lifecycle.SSO{Scopes: in.Scopes, PersonClaim: cmp.Or(in.PersonClaim, lifecycle.EmailClaim), ClientSecret: in.ClientSecret}
	case len(in.Scopes) > 0 || in.PersonClaim != "" || in.ClientSecret != "":
		err = wire.Errorf(wire.Invalid, "scopes, person_claim and client_secret require sso")
	}
	return settings, err
}

func (b *builder) addIDP() command.Body {
	c, _, err := IDP(request[wire.AddIDP](b))
	b.fail(err)
	return c
}

// Consumer returns a registration with its default values.
func Consumer(name string, in *wire.RegisterConsumer) command.ConsumerRecord {
	r := command.ConsumerRecord{Name: name, Owner: in.Owner, Contact: in.Contact, Class: cmp.Or(in.Class, lifecycle.Required),
		Expect: cmp.Or(in.Expect, 1), Lifetime: cmp.Or(in.Lifetime, lifecycle.DefaultConfirmation), Ephemeral: in.Ephemeral,
		TestIdentity: TestIdentity(in.TestIdentity), ClientsOnly: in.ClientsOnly, NoProbe: in.NoProbe}
	for _, k := range in.Keys {
		r.Keys = append(r.Keys, lifecycle.KeyID(k))
	}
	slices.Sort(r.Keys)
	return r
}

func (b *builder) registerConsumer() command.Body {
	in := request[wire.RegisterConsumer](b)
	plan := planned[command.RegisterConsumer](b).Enrolment
	// The expiry is not signed. It marks that there is an enrollment, without which the registration needs
	// no approval, and so cannot be part of a BreakGlass.
	enrolment := command.Enrolment{ExpiresAt: plan.ExpiresAt, SigningKey: b.signingKey(plan.SigningKey)}
	return &command.RegisterConsumer{Consumer: Consumer(in.Name, in), Enrolment: enrolment}
}

func (b *builder) updateConsumer() command.Body {
	in := request[wire.RegisterConsumer](b)
	c := &command.UpdateConsumer{Consumer: Consumer(b.name, in), AcceptEnrolment: in.AcceptEnrolment, NewTestIdentity: in.NewTestIdentity}
	if in.Enrol {
		c.Enrolment = &command.Enrolment{}
		if plan := planned[command.UpdateConsumer](b).Enrolment; plan != nil {
			c.Enrolment.SigningKey = b.signingKey(plan.SigningKey)
		}
	}
	return c
}

func (b *builder) enrolConsumer() command.Body {
	in := request[wire.Enrol](b)
	probeKey, err := base64.StdEncoding.DecodeString(in.ProbeKey)
	b.fail(err)
	spent := sha256.Sum256([]byte(in.EnrolmentToken))
	t := b.newToken(b.name, cmp.Or(in.Label, compose.EnrolledLabel), b.expiry(planned[command.EnrolConsumer](b).ExpiresAt, compose.EnrolledTTL))
	return &command.EnrolConsumer{Consumer: b.name, Spent: spent[:], TokenID: t.ID, TokenHash: t.Hash, Label: t.Label, ExpiresAt: t.ExpiresAt, ProbeKey: probeKey}
}

func (b *builder) retireConsumer() command.Body {
	in := request[wire.RetireConsumer](b)
	c := &command.RetireConsumer{Name: b.name, Comment: in.Comment}
	if in.Instance != nil {
		c.Instance = cmp.Or(*in.Instance, " ") // invalid, whereas an empty one would retire the consumer
	}
	return c
}

func (b *builder) waiveConsumer() command.Body {
	in, plan := request[wire.WaiveConsumer](b), planned[command.WaiveConsumer](b)
	c := &command.WaiveConsumer{Consumer: b.name, Key: lifecycle.KeyID(in.Key), Version: in.Version, Gate: in.Gate, Until: in.Until.Instant(), Comment: in.Comment}
	if c.Until == 0 {
		c.Until = b.expiry(plan.Until, cmp.Or(in.For, compose.WaiverTTL))
	}
	return c
}
