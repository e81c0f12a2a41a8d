//go:build linux

package daemon

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/transport/wire"
)

// migrationMatrix covers imported kids, certificate thumbprints in JWTs, re-signed roots, vendors' SSH
// extensions and rules for OAuth scopes.
func (f *tenantFixture) migrationMatrix(t *testing.T) matrix {
	const (
		admins   = asOwner | asAdmin
		managers = admins | asOperator
		signers  = asOwner | asSigner
		newKey   = `{"name":"$t-new","alg":"ES256","purpose":"token",` + ownerAndReason
		publish  = `{"publish":true,"issuer":"https://127.0.0.1/$t"}`
		withKID  = `"sharing":{"public_key":$publicKey,"kid":"unused"}`
	)
	f.ensureContentProfiles(t)
	f.createKey(t, "alice-legacy", `"purpose":"token","sharing":`+toJSON(t, wire.Sharing{PublicKey: spkiOf(t, pkitest.Key(t)), KID: "2024-01"}))
	root := f.importRoot(t, "alice-imported")
	resigned := func(signer *pkitest.CA, change func(*x509.Certificate)) string {
		cert := *root.Cert
		cert.NotAfter = cert.NotAfter.Add(time.Hour)
		change(&cert)
		parent := cert
		parent.PublicKey = signer.Key.Public()
		der := must(x509.CreateCertificate(rand.Reader, &cert, &parent, root.Key.Public(), signer.Key))(t)
		return `{"certificate":` + strconv.Quote(pemText("CERTIFICATE", der)) + `}`
	}
	unchanged := func(*x509.Certificate) {}

	m := matrix{rejections: expect{unauthenticated: noCredential}}
	for _, row := range []apiRow{
		{name: "key.create: publish an imported kid", body: newKey + `,"policy":` + publish + `,` + withKID + `}`, want: expect{allowed: asAdmin}},
		{name: "key.create: publish an import without a kid", body: newKey + `,"policy":` + publish + `,"sharing":{"public_key":$publicKey}}`, want: expect{allowed: admins}},
		{name: "key.rotate: import a kid into a published key", object: "$t-jwt", body: `{` + withKID + `}`, want: expect{"invalid": managers}},
		{name: "key.policy.set: publish an imported kid", object: "alice-legacy", edits: "policy", body: publish, want: expect{allowed: asAdmin | asOperator}},
		{name: "key.policy.set: keep an imported kid private", object: "alice-legacy", edits: "policy", body: `{"max_ttl":"1m"}`, want: expect{allowed: managers}},
		{name: "issuer.import: re-signed root", object: "alice-imported", body: resigned(root, unchanged), want: expect{allowed: admins}},
		{name: "issuer.import: root signed by another key", object: "alice-imported", body: resigned(pkitest.Root(t, "other"), unchanged), want: expect{"invalid": admins}},
		{name: "issuer.import: root without its name constraints", object: "alice-imported", body: resigned(root, func(c *x509.Certificate) { c.PermittedDNSDomains = nil }), want: expect{"invalid": admins}},
		{name: "profile.set: vendor extension", object: "$t-new", body: `{"terms":` + contentProfiles["ssh-vendor"] + `}`, want: expect{allowed: asAdmin}},
		{name: "principal.add: scope for an admin's account", body: `{"name":"$t-central","add":true,"jwts":["ci sub=new scope has sign"]}`, want: expect{allowed: asAdmin}},
		{name: "principal.add: another's JWT with a scope", body: `{"name":"$t-new","roles":["signer:$t-key"],"jwts":["ci sub=bob scope has sign"]}`, want: expect{allowed: asAdmin}},
	} {
		m.rows = append(m.rows, matrixRow{row.name, allUsers, row.want, func(t *testing.T, c callerSet) response {
			return f.callAPI(t, f.credential(c), f.target(c), row)
		}})
	}
	ownValue := func(t *testing.T, c callerSet) response {
		return f.postAs(t, f.tenants[c], "/v1/keys/alice-ssh/ssh", `{"profile":"ssh-vendor","public_key":$sshKey,"logins":["git"],"extensions":{"login@github.com":"bob"}}`)
	}
	scope := func(value any) sendFunc { return f.signWithRule("scope has sign", "scope", value) }
	rejected := expect{unauthenticated: asOwner}
	m.rows = append(m.rows,
		matrixRow{"key.jwt: claims do not reach the header", signers, expect{hidden: signers}, f.signThumbprintClaims},
		matrixRow{"ssh.sign: vendor extension in the request", signers, expect{"certificate_refused": signers}, ownValue},
		matrixRow{"key.sign: one of several scopes", asOwner, expect{allowed: asOwner}, scope("read sign")},
		matrixRow{"key.sign: scopes that contain the word", asOwner, rejected, scope("signer cosign sign:none")},
		matrixRow{"key.sign: scope in another case", asOwner, rejected, scope("SIGN")},
		matrixRow{"key.sign: scope in another claim", asOwner, rejected, f.signWithRule("scope has sign", "roles", "sign")},
	)
	for _, row := range m.rows { // apiMatrix checks that every route has a row
		entry, _, _ := strings.Cut(row.name, ": ")
		m.entryPoints = append(m.entryPoints, entry)
	}
	return m
}

// importRoot imports a root with name constraints.
func (f *tenantFixture) importRoot(t *testing.T, name string) *pkitest.CA {
	ca, cert := &pkitest.CA{Key: pkitest.Key(t)}, pkitest.Template(name, 1000*time.Hour)
	cert.IsCA, cert.BasicConstraintsValid, cert.KeyUsage = true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
	cert.PermittedDNSDomains = []string{"alice.test"}
	ca.Cert = must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, cert, cert, ca.Key.Public(), ca.Key))(t)))(t)
	f.createIssuer(t, name, `"kind":"root","no_crl":true,"sharing":`+toJSON(t, wire.Sharing{Nodes: []string{"n1"}, PublicKey: spkiOf(t, ca.Key), Chain: [][]byte{ca.Cert.Raw}}))
	var transfer wire.Transfer
	pollUntil(t, "n1 has announced a transport key", func() bool {
		transfer = fromJSON[wire.List[wire.Transfer]](t, f.callAPI(t, f.credential(asAdmin), f.target(asAdmin), apiRow{name: "key.transfers", object: name})).Items[0]
		return transfer.State == wire.TransferAnnounced
	})
	envelopes := wire.Envelopes{Version: 1, KID: transfer.KID, Envelopes: []wire.Envelope{{Transfer: transfer.ID, Node: transfer.Node, Data: hsmtest.Seal(t, transfer.TransportKey, ca.Key)}}}
	f.setup(t, wire.Path(apiEndpoints["key.envelopes"].Pattern, name), toJSON(t, envelopes))
	f.awaitActive(t, name)
	return ca
}

// signThumbprintClaims is allowed if the caller can put x5t into the header of a key without a certificate.
func (f *tenantFixture) signThumbprintClaims(t *testing.T, c callerSet) response {
	token := fromJSON[wire.JWT](t, f.postAs(t, f.tenants[c], "/v1/keys/alice-jwt/jwt", `{"claims":{"sub":"test","aud":"test","x5t":"AA","x5t#S256":"AA"}}`)).Token
	header, _, _ := strings.Cut(token, ".")
	return response{allowed, string(must(base64.RawURLEncoding.DecodeString(header))(t))}.showing("x5t")
}
