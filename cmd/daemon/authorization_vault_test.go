//go:build linux

package daemon

import (
	"cmp"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"golang.org/x/crypto/ocsp"

	"github.com/chancery-project/chancery/cmd/internal/vault"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// callVault classifies the response by its status, because Vault's errors have no codes.
func (f *tenantFixture) callVault(t *testing.T, token, method, path, body string) response {
	r, _ := f.roundTrip(t, credential{}, method, "https://"+f.n1.config.Listen.Vault+"/v1/"+path, body, "X-Vault-Token", token)
	switch {
	case r.outcome == allowed:
	case strings.Contains(r.body, `"permission denied: `):
		r.outcome = denied
	default:
		r.outcome = outcome(r.body)
	}
	return r
}

// A mount grants nothing: each route must match the API route behind it.
func (f *tenantFixture) vaultMatrix(t *testing.T) matrix {
	mounts := []string{"transit=*"}
	for _, name := range []string{"alice", "bob", "former", "revoked"} {
		f.createKey(t, name+"-hosts", `"purpose":"ssh","custody":"singleton","node":"n1"`)
		f.awaitActive(t, name+"-hosts")
		mounts = append(mounts, name+"/pki="+name+"-ca", name+"/ssh="+name+"-hosts")
	}
	f.changeSettings(t, func(s *lifecycle.Settings) { s.VaultMounts = mounts })

	send := func(request, body string) sendFunc {
		return func(t *testing.T, c callerSet) response {
			method, path, _ := strings.Cut(f.target(c).expand(t, request), " ")
			return f.callVault(t, f.credential(c).token, method, path, f.target(c).expand(t, body))
		}
	}
	// afterLogin sends the value that a login with the caller's credential would return.
	afterLogin := func(request, body string) sendFunc {
		return func(t *testing.T, c callerSet) response {
			method, path, _ := strings.Cut(f.target(c).expand(t, request), " ")
			return f.callVault(t, "chylogin_"+f.credential(c).token, method, path, f.target(c).expand(t, body))
		}
	}
	ocspRequest := func(t *testing.T, c callerSet) []byte {
		ca := must(x509.ParseCertificate(f.view().CACertByKID(f.target(c).vars["caKID"]).DER))(t)
		return must(ocsp.CreateRequest(f.target(c).leaf, ca, nil))(t)
	}
	revoke := func(mount string) sendFunc {
		return func(t *testing.T, c callerSet) response {
			serial := f.target(c).vars["serial"]
			if o := f.tenants[asOwner]; f.target(c) == o {
				serial = fromJSON[wire.IssuedCertificate](t, f.postAs(t, o, "/v1/issuers/$t-ca/certificates", `{"profile":"server","csr":$csr,"dns":["$t.test"]}`)).Serial
			}
			r := send("POST "+mount+"/pki/revoke", `{"serial_number":"`+serial+`"}`)(t, c)
			row := must(f.view().Certificate(must(lifecycle.ParseSerial(serial))(t)))(t)
			if revoked := row.Revocation != nil; revoked != (r.outcome == allowed) {
				t.Errorf("%s: revoked = %t after %s", callerNames[c], revoked, r.body)
			}
			if r.outcome != allowed && r.outcome != denied && strings.Contains(r.body, "bob-ca") {
				r.outcome = noEffect
			}
			return r
		}
	}
	const (
		identified = anyRole | noRole | sessions
		signers    = asOwner | asSigner
		keyReaders = asOwner | globalRoles
		input      = `{"input":"aGk="}`

		noChildTokens = `{"errors":["child tokens are not supported (in Terraform's provider, set skip_child_token = true; otherwise, run chancery token create)"]}`
	)
	everyone, only := expect{allowed: allTenants}, func(callers callerSet) expect { return expect{allowed: callers} }
	return matrix{entryPoints: vault.Routes(), rows: []matrixRow{
		{"GET sys/health", allTenants, everyone, send("GET sys/health?sealedcode=200", "")},
		{"GET sys/seal-status", allTenants, everyone, send("GET sys/seal-status", "")},
		{"GET sys/leader", allTenants, everyone, send("GET sys/leader", "")},
		{"GET sys/internal/ui/mounts/*", allTenants, expect{`{"errors":["unsupported path"]}`: allTenants}, send("GET sys/internal/ui/mounts/$t/pki", "")},
		{"GET sys/mounts/*", allUsers, only(identified), send("GET sys/mounts/$t/pki", "")},
		{"POST auth/token/create", allUsers, expect{noChildTokens: allUsers}, send("POST auth/token/create", "")},
		{"POST auth/*/login", allUsers, only(identified), func(t *testing.T, c callerSet) response {
			return f.callVault(t, "", http.MethodPost, "auth/approle/login", fmt.Sprintf(`{"secret_id":%q}`, cmp.Or(f.credential(c).token, "wrong")))
		}},
		{"POST auth/*/login: the API refuses the result", allUsers, expect{unauthenticated: allUsers}, func(t *testing.T, c callerSet) response {
			r, _ := f.roundTrip(t, credential{token: "chylogin_" + f.credential(c).token}, http.MethodGet, f.apiURL(wire.PathWhoAmI), "")
			return r
		}},
		{"POST auth/*/login: the API refuses the result for a JWT", asOwner, expect{unauthenticated: asOwner}, func(t *testing.T, _ callerSet) response {
			login := fromJSON[struct{ Auth map[string]any }](t, f.callVault(t, "", http.MethodPost, "auth/jwt/login", `{"jwt":"`+f.idp.Token("chancery", "sub", "alice")+`"}`))
			r, _ := f.roundTrip(t, credential{token: login.Auth["client_token"].(string)}, http.MethodGet, f.apiURL(wire.PathWhoAmI), "")
			return r
		}},
		{"GET auth/token/lookup-self", allUsers, only(identified), afterLogin("GET auth/token/lookup-self", "")},
		{"POST auth/token/lookup-self", allUsers, only(identified), send("POST auth/token/lookup-self", "")},
		{"POST auth/token/renew-self", allUsers, only(identified), afterLogin("POST auth/token/renew-self", "")},
		{"POST auth/token/revoke-self", allUsers, only(identified), afterLogin("POST auth/token/revoke-self", "")},

		{"pki POST sign/*", allUsers, only(signers), afterLogin("POST $t/pki/sign/server", `{"csr":$csr,"alt_names":"$t.test"}`)},
		{"pki POST issue/*", allUsers, only(signers), send("POST $t/pki/issue/server", `{"common_name":"$t.test"}`)},
		{"pki POST issuer/default/sign/*", allUsers, only(signers), send("POST $t/pki/issuer/default/sign/server", `{"csr":$csr,"alt_names":"$t.test"}`)},
		{"pki POST issuer/default/issue/*", allUsers, only(signers), send("POST $t/pki/issuer/default/issue/server", `{"common_name":"$t.test"}`)},
		{"pki POST revoke", allUsers, only(asOwner | asAdmin | asOperator), revoke("$t")},
		{"pki POST revoke: through another mount", asOtherTenant | asAdmin, expect{noEffect: asOtherTenant | asAdmin}, revoke("bob")},
		{"pki GET cert/*", allUsers, only(asOwner | globalRoles | asSession), send("GET $t/pki/cert/$serial", "")},
		{"pki GET ca", allTenants, everyone, send("GET $t/pki/ca", "")},
		{"pki GET ca/pem", allTenants, everyone, send("GET $t/pki/ca/pem", "")},
		{"pki GET ca_chain", allTenants, everyone, send("GET $t/pki/ca_chain", "")},
		{"pki GET cert/ca", allTenants, everyone, send("GET $t/pki/cert/ca", "")},
		{"pki GET cert/ca_chain", allTenants, everyone, send("GET $t/pki/cert/ca_chain", "")},
		{"pki GET crl", allTenants, everyone, send("GET $t/pki/crl", "")},
		{"pki GET crl/pem", allTenants, everyone, send("GET $t/pki/crl/pem", "")},
		{"pki GET cert/crl", allTenants, everyone, send("GET $t/pki/cert/crl", "")},
		{"pki GET issuer/default", allTenants, everyone, send("GET $t/pki/issuer/default", "")},
		{"pki GET issuer/default/json", allTenants, everyone, send("GET $t/pki/issuer/default/json", "")},
		{"pki GET issuer/default/der", allTenants, everyone, send("GET $t/pki/issuer/default/der", "")},
		{"pki GET issuer/default/pem", allTenants, everyone, send("GET $t/pki/issuer/default/pem", "")},
		{"pki GET issuer/default/crl", allTenants, everyone, send("GET $t/pki/issuer/default/crl", "")},
		{"pki GET issuer/default/crl/der", allTenants, everyone, send("GET $t/pki/issuer/default/crl/der", "")},
		{"pki GET issuer/default/crl/pem", allTenants, everyone, send("GET $t/pki/issuer/default/crl/pem", "")},
		{"pki POST ocsp", allTenants, everyone, func(t *testing.T, c callerSet) response {
			return f.callVault(t, "", http.MethodPost, f.target(c).name+"/pki/ocsp", string(ocspRequest(t, c))).showing(string(f.target(c).leaf.SerialNumber.Bytes()))
		}},
		{"pki GET ocsp/*", allTenants, everyone, func(t *testing.T, c callerSet) response {
			path := f.target(c).name + "/pki/ocsp/" + url.QueryEscape(base64.StdEncoding.EncodeToString(ocspRequest(t, c)))
			return f.callVault(t, "", http.MethodGet, path, "").showing(string(f.target(c).leaf.SerialNumber.Bytes()))
		}},

		{"ssh POST sign/*", allUsers, only(signers), send("POST $t/ssh/sign/ssh-host", `{"public_key":$sshKey,"cert_type":"host","valid_principals":"$t.test"}`)},
		{"ssh GET config/ca", allTenants, everyone, send("GET $t/ssh/config/ca", "")},
		{"ssh GET public_key", allTenants, everyone, send("GET $t/ssh/public_key", "")},

		{"transit GET keys/*", allUsers, only(keyReaders | asSession), send("GET transit/keys/$t-shared", "")},
		{"transit POST sign/*", allUsers, only(signers), afterLogin("POST transit/sign/$t-shared", input)},
		{"transit POST verify/*", allUsers, only(keyReaders), send("POST transit/verify/$t-shared", `{"input":"aGk=","signature":"vault:v1:MAYCAQECAQE="}`)},
	}}
}
