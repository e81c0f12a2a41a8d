//go:build linux

package daemon

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	acmehttp "github.com/chancery-project/chancery/transport/acme"
	"github.com/chancery-project/chancery/transport/wire"
)

// acmeAccount signs ACME requests. Without a URL it sends its public key instead.
type acmeAccount struct {
	key *ecdsa.PrivateKey
	url string
}

// acmeOrder is an order and, once it is finalized, its certificate.
type acmeOrder struct {
	Authorizations        []string
	Finalize, Certificate string

	url, name string
	key       *ecdsa.PrivateKey
	leaf      *x509.Certificate
}

// tenantACME has a tenant's objects at shared-ca, where all tenants are signers.
type tenantACME struct {
	account      acmeAccount
	binding      wire.AccountBinding // unused
	open, issued acmeOrder
}

// challengeTerms allow accounts without a binding. No row starts a validation, so the node
// resolves no name and connects to nothing.
func challengeTerms(principal string) string {
	return fmt.Sprintf(`{"acme":["server"],"acme_challenges":{"types":["dns-01"],"networks":["192.0.2.0/24"],"principal":%q}}`, principal)
}

func (f *tenantFixture) acmeMatrix() matrix {
	const holders = asOwner | asRoleRemoved // an account without a role can still read what it has
	everyone, owner := expect{allowed: allTenants}, expect{allowed: asOwner}
	get := func(resource func(tenantACME) string) sendFunc {
		return func(t *testing.T, c callerSet) response {
			r, _ := f.roundTrip(t, credential{}, http.MethodGet, f.acmeURL(resource(f.target(c).acme)), "")
			return r
		}
	}
	// A request returns the URL and the payload for the objects of the target.
	type request func(*testing.T, tenantACME) (target, payload string)
	bound := func(build request) sendFunc {
		return func(t *testing.T, c callerSet) response {
			target, payload := build(t, f.target(c).acme)
			return f.postACME(t, f.acmeAccountOf(t, c), target, payload)
		}
	}
	// All accounts without a binding share one principal, but are separate clients.
	const clients = asOwner | asOtherTenant
	unbound := func(build request) sendFunc {
		return func(t *testing.T, c callerSet) response {
			objects := f.newUnboundClient(t)
			from := objects.account
			if c != asOwner {
				from = f.newUnboundClient(t).account
			}
			target, payload := build(t, objects)
			return f.postACME(t, from, target, payload)
		}
	}
	account := func(_ *testing.T, o tenantACME) (string, string) { return o.account.url, "" }
	contact := func(_ *testing.T, o tenantACME) (string, string) {
		return o.account.url, `{"contact":["mailto:me@example.test"]}`
	}
	deactivate := func(_ *testing.T, o tenantACME) (string, string) { return o.account.url, `{"status":"deactivated"}` }
	newOrder := func(_ *testing.T, o tenantACME) (string, string) {
		return f.acmeURL("new-order"), orderPayload(o.issued.name, "")
	}
	replace := func(_ *testing.T, o tenantACME) (string, string) {
		return f.acmeURL("new-order"), orderPayload(o.issued.name, o.issued.renewalID())
	}
	order := func(_ *testing.T, o tenantACME) (string, string) { return o.issued.url, "" }
	finalize := func(t *testing.T, o tenantACME) (string, string) { return o.open.Finalize, o.open.csrPayload(t) }
	authz := func(_ *testing.T, o tenantACME) (string, string) { return o.issued.Authorizations[0], "" }
	giveUp := func(_ *testing.T, o tenantACME) (string, string) {
		return o.issued.Authorizations[0], `{"status":"deactivated"}`
	}
	challenge := func(_ *testing.T, o tenantACME) (string, string) {
		return strings.Replace(o.open.Authorizations[0], "/authz/", "/challenge/", 1) + "/dns-01", ""
	}
	cert := func(_ *testing.T, o tenantACME) (string, string) { return o.issued.Certificate, "" }
	revoke := func(_ *testing.T, o tenantACME) (string, string) {
		return f.acmeURL("revoke-cert"), o.issued.revokePayload()
	}
	const notFound outcome = "malformed" // RFC 8555 has no problem type for 404

	return matrix{entryPoints: acmehttp.Resources(), rejections: expect{"accountDoesNotExist": asAnonymous, "unauthorized": allTenants &^ asAnonymous}, rows: []matrixRow{
		{"directory", allTenants, everyone, get(func(tenantACME) string { return "directory" })},
		{"new-nonce", allTenants, everyone, get(func(tenantACME) string { return "new-nonce" })},
		{"renewal-info", allTenants, everyone, get(func(o tenantACME) string { return "renewal-info/" + o.issued.renewalID() })},
		// Where a success uses up the object, the owner has a row of its own after the others.
		{"new-account: others", allTenants &^ asOwner, expect{"unauthorized": asAnonymous}, f.useBinding},
		{"new-account", asOwner, owner, f.useBinding},
		{"new-account: binding required", asAnonymous, expect{"externalAccountRequired": asAnonymous}, func(t *testing.T, _ callerSet) response {
			return f.postACME(t, acmeAccount{key: pkitest.Key(t)}, f.publicURL("/acme/alice-ca/new-account"), `{}`)
		}},
		{"account", allTenants, expect{allowed: holders}, bound(account)},
		{"account: update", allTenants, owner, bound(contact)},
		{"account: deactivate unbound", clients, owner, unbound(deactivate)},
		{"key-change", allTenants, expect{allowed: asOwner, "malformed": asOtherTenant | asRoleRemovedOnOther}, f.changeAccountKey},
		{"new-order", allTenants, expect{allowed: asOwner | asOtherTenant}, bound(newOrder)},
		{"new-order: at another issuer", allTenants, expect{"accountDoesNotExist": allTenants}, bound(func(_ *testing.T, o tenantACME) (string, string) {
			return f.publicURL("/acme/alice-ca/new-order"), orderPayload(o.issued.name, "")
		})},
		{"new-order: replaces", allTenants, owner, bound(replace)},
		{"new-order: replaces unbound", clients, owner, unbound(replace)},
		{"order", allTenants, expect{allowed: holders}, bound(order)},
		{"order: unbound", clients, owner, unbound(order)},
		{"order: finalize", allTenants, owner, bound(finalize)},
		{"order: finalize without a proof", clients, expect{"orderNotReady": asOwner}, unbound(finalize)},
		{"authz", allTenants, expect{allowed: holders}, bound(authz)},
		{"authz: unbound", clients, owner, unbound(authz)},
		{"authz: deactivate", allTenants, owner, bound(giveUp)},
		{"challenge: bound accounts have none", allTenants, expect{notFound: holders}, bound(challenge)},
		{"challenge", clients, owner, unbound(challenge)},
		{"cert", allTenants, expect{allowed: holders, notFound: asOtherTenant | asRoleRemovedOnOther}, bound(cert)},
		{"cert: unbound", clients, expect{allowed: asOwner, notFound: asOtherTenant}, unbound(cert)},
		{"revoke-cert: others", allTenants &^ asOwner, nil, bound(revoke)},
		{"revoke-cert", asOwner, owner, bound(revoke)},
		{"revoke-cert: unbound", clients, owner, unbound(revoke)},
		{"revoke-cert: with the certificate's key", clients, owner, func(t *testing.T, c callerSet) response {
			issued := f.newUnboundClient(t).issued
			from := acmeAccount{key: issued.key}
			if c != asOwner {
				from.key = f.tenants[c].acme.issued.key
			}
			return f.postACME(t, from, f.acmeURL("revoke-cert"), issued.revokePayload())
		}},
	}}
}

func (f *tenantFixture) acmeURL(resource string) string {
	return f.publicURL("/acme/shared-ca/" + resource)
}

func (f *tenantFixture) acmeAccountOf(t *testing.T, c callerSet) acmeAccount {
	if c == asAnonymous {
		return acmeAccount{pkitest.Key(t), f.acmeURL("account/0123456789abcdef")}
	}
	return f.tenants[c].acme.account
}

// signJWS returns a flattened JWS. Without a kid it embeds the public key.
func signJWS(t *testing.T, key jose.SigningKey, kid, nonce, target, payload string) string {
	options := &jose.SignerOptions{EmbedJWK: kid == ""}
	for name, value := range map[jose.HeaderKey]string{"kid": kid, "nonce": nonce, "url": target} {
		if value != "" {
			options.WithHeader(name, value)
		}
	}
	return must(must(jose.NewSigner(key, options))(t).Sign([]byte(payload)))(t).FullSerialize()
}

func (a acmeAccount) sign(t *testing.T, nonce, target, payload string) string {
	return signJWS(t, jose.SigningKey{Algorithm: jose.ES256, Key: a.key}, a.url, nonce, target, payload)
}

func (a acmeAccount) jwk(t *testing.T) string { return toJSON(t, jose.JSONWebKey{Key: a.key.Public()}) }

// createACME also returns the URL of the created resource.
func (f *tenantFixture) createACME(t *testing.T, a acmeAccount, target, payload string) (response, string) {
	body := a.sign(t, must(f.n1.acme.Nonce())(t), target, payload)
	r, header := f.roundTrip(t, credential{}, http.MethodPost, target, body, "Content-Type", "application/jose+json")
	return r, header.Get("Location")
}

func (f *tenantFixture) postACME(t *testing.T, a acmeAccount, target, payload string) response {
	r, _ := f.createACME(t, a, target, payload)
	return r
}

// openAccount creates an account, without a binding if b is zero.
func (f *tenantFixture) openAccount(t *testing.T, b wire.AccountBinding) (a acmeAccount, r response) {
	a.key = pkitest.Key(t)
	target, payload := f.acmeURL("new-account"), `{}`
	if b.KeyID != "" {
		mac := jose.SigningKey{Algorithm: jose.HS256, Key: must(base64.RawURLEncoding.DecodeString(b.HMACKey))(t)}
		payload = `{"externalAccountBinding":` + signJWS(t, mac, b.KeyID, "", target, a.jwk(t)) + `}`
	}
	r, a.url = f.createACME(t, a, target, payload)
	return a, r
}

// useBinding presents the key id of the target's binding with the caller's MAC key.
func (f *tenantFixture) useBinding(t *testing.T, c callerSet) response {
	mac := cmp.Or(f.tenants[c].acme.binding.HMACKey, base64URL(sha256Of(nil)))
	_, r := f.openAccount(t, wire.AccountBinding{KeyID: f.target(c).acme.binding.KeyID, HMACKey: mac})
	return r
}

func (f *tenantFixture) changeAccountKey(t *testing.T, c callerSet) response {
	old, next, target := &f.target(c).acme.account, acmeAccount{key: pkitest.Key(t)}, f.acmeURL("key-change")
	r := f.postACME(t, f.acmeAccountOf(t, c), target, next.sign(t, "", target, fmt.Sprintf(`{"account":%q,"oldKey":%s}`, old.url, old.jwk(t))))
	if r.outcome == allowed {
		old.key = next.key
	}
	return r
}

func (f *tenantFixture) addACMEAccount(t *testing.T, o *tenant) {
	pollUntil(t, "n1 has an ACME secret", func() bool { return f.n1.acme.Ready() == nil })
	bind := func() wire.AccountBinding {
		return fromJSON[wire.AccountBinding](t, f.setup(t, "/v1/acme-bindings", toJSON(t, wire.BindAccount{Principal: o.name, Issuer: "shared-ca"})))
	}
	a, r := f.openAccount(t, bind())
	fromJSON[empty](t, r)
	o.acme = f.placeOrders(t, a, o.name+".test")
	o.acme.binding = bind()
}

// newUnboundClient records a proof for one name directly, in place of a DNS lookup.
func (f *tenantFixture) newUnboundClient(t *testing.T) tenantACME {
	a, r := f.openAccount(t, wire.AccountBinding{})
	fromJSON[empty](t, r)
	proof := lifecycle.Authorization{ID: make([]byte, lifecycle.AuthorizationIDBytes), Name: f.uniqueName() + ".test",
		Status: lifecycle.NameProved, Challenge: lifecycle.DNS01, Until: f.n1.service.Now().Add(lifecycle.Hour)}
	must(f.n1.service.RecordAuthorization(t.Context(), authority.Caller{Principal: "unbound", TokenID: filepath.Base(a.url)}, proof))(t)
	return f.placeOrders(t, a, proof.Name)
}

// placeOrders obtains a certificate for name and leaves an order for a subdomain open.
func (f *tenantFixture) placeOrders(t *testing.T, a acmeAccount, name string) tenantACME {
	place := func(name string) acmeOrder {
		r, location := f.createACME(t, a, f.acmeURL("new-order"), orderPayload(name, ""))
		o := fromJSON[acmeOrder](t, r)
		o.url, o.name, o.key = location, name, pkitest.Key(t)
		return o
	}
	o := place(name)
	o.Certificate = fromJSON[acmeOrder](t, f.postACME(t, a, o.Finalize, o.csrPayload(t))).Certificate
	o.leaf = parseLeaf(t, f.postACME(t, a, o.Certificate, "").body)
	return tenantACME{account: a, issued: o, open: place("www." + name)}
}

func base64URL(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

func orderPayload(name, replaces string) string {
	return fmt.Sprintf(`{"identifiers":[{"type":"dns","value":%q}],"replaces":%q}`, name, replaces)
}

func (o acmeOrder) csrPayload(t *testing.T) string {
	return fmt.Sprintf(`{"csr":%q}`, base64URL(csrOf(t, o.key, o.name)))
}

func (o acmeOrder) revokePayload() string {
	return fmt.Sprintf(`{"certificate":%q}`, base64URL(o.leaf.Raw))
}

func (o acmeOrder) renewalID() string {
	return base64URL(o.leaf.AuthorityKeyId) + "." + base64URL(o.leaf.SerialNumber.Bytes())
}
