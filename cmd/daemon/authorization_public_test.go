//go:build linux

package daemon

import (
	"crypto/x509"
	"net/http"
	"testing"

	"golang.org/x/crypto/ocsp"

	"github.com/chancery-project/chancery/transport/public"
	"github.com/chancery-project/chancery/transport/wire"
)

// The public listener serves verifiers, so a credential makes no difference.
func (f *tenantFixture) publicMatrix() matrix {
	everyone := expect{allowed: allTenants}
	get := func(path string) sendFunc {
		return func(t *testing.T, c callerSet) response {
			r, _ := f.roundTrip(t, f.credential(c), http.MethodGet, f.publicURL(f.target(c).expand(t, path)), "")
			return r
		}
	}
	return matrix{entryPoints: public.New(public.Config{}).Patterns(), rows: []matrixRow{
		{"/livez", allTenants, everyone, get("/livez")},
		{"/readyz", allTenants, everyone, get("/readyz")},
		{"/.well-known/jwks.json", allTenants, everyone, get("/.well-known/jwks.json")},
		{"/.well-known/jwks.json: unpublished key", allTenants, expect{hidden: allTenants}, func(t *testing.T, c callerSet) response {
			return get("/.well-known/jwks.json")(t, c).showing(f.target(c).vars["kid"])
		}},
		{"/.well-known/openid-configuration", allTenants, everyone, get("/$t/.well-known/openid-configuration")},
		{"/.well-known/openid-configuration: keys", allTenants, everyone, get("/$t/.well-known/openid-keys")},
		{"/keys/{name}/jwks.json", allTenants, everyone, get("/keys/$t-key/jwks.json")},
		{"/keys/{name}/trust-set", allTenants, everyone, get("/keys/$t-key/trust-set")},
		{"/keys/{name}/krl", allTenants, everyone, get("/keys/$t-ssh/krl")},
		{"/keys/{name}/{file}", allTenants, everyone, get("/keys/$t-key/$kid.pem")},
		{"/status/keys/{name}", allTenants, everyone, get("/status/keys/$t-key")},
		{"/status/kid/{kid}", allTenants, everyone, get("/status/kid/$kid")},
		{"/status/certificates/{serial}", allTenants, everyone, get("/status/certificates/$serial")},
		{"/status/issued-by/{issuer}/{serial}", allTenants, everyone, get("/status/issued-by/$issuerHash/$serial")},
		{"/issuers/{name}/{file}", allTenants, everyone, get("/issuers/$t-ca/chain.pem")},
		{"/roots.pem", allTenants, everyone, get("/roots.pem")},
		{"/crl/{name}/{file}", allTenants, everyone, get("/crl/$t-ca/$caKID.crl")},
		{"/crl/{name}/signers.json", allTenants, everyone, get("/crl/$t-ca/signers.json")},
		{"/crl/{file}", allTenants, everyone, get("/crl/$t-ca.pem")},
		{"/parent-crl/{file}: unknown CA", allTenants, expect{"not_found": allTenants}, get("/parent-crl/00.crl")},
		{"/log/checkpoint", allTenants, everyone, get("/log/checkpoint")},
		{"/log/tile/{tile...}", allTenants, everyone, get("/log/tile/0/000.p/1")},
		{"/log/tile/{tile...}: log entries", allTenants, expect{denied: allTenants}, get("/log/tile/entries/000.p/1")},
		{"/ocsp", allTenants, everyone, f.requestOCSP},
		{"/tsa/{name}", allTenants, everyone, f.requestTimestamp("$t-tsa")},
		{"/tsa/{name}: with a signing key", allTenants, expect{"not_found": allTenants}, f.requestTimestamp("$t-key")},
	}}
}

func (f *tenantFixture) requestOCSP(t *testing.T, c callerSet) response {
	o := f.target(c)
	ca := must(x509.ParseCertificate(f.view().CACertByKID(o.vars["caKID"]).DER))(t)
	query := must(ocsp.CreateRequest(o.leaf, ca, nil))(t)
	r, _ := f.roundTrip(t, f.credential(c), http.MethodPost, f.publicURL("/ocsp"), string(query), "Content-Type", wire.TypeOCSPRequest)
	return r.showing(string(o.leaf.SerialNumber.Bytes()))
}

func (f *tenantFixture) requestTimestamp(key string) sendFunc {
	return func(t *testing.T, c callerSet) response {
		// A TimeStampReq of version 1, up to its SHA-256 digest.
		const prefix = "\x30\x36\x02\x01\x01\x30\x31\x30\x0d\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x01\x05\x00\x04\x20"
		digest := string(sha256Of(nil))
		r, _ := f.roundTrip(t, f.credential(c), http.MethodPost, f.publicURL("/tsa/"+f.target(c).expand(t, key)), prefix+digest, "Content-Type", wire.TypeTimestampQuery)
		return r.showing(digest)
	}
}
