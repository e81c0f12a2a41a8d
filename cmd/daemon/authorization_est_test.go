//go:build linux

package daemon

import (
	"crypto/tls"
	"encoding/base64"
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/cmd/internal/est"
)

// callEST classifies the response by its status, because EST's errors have no codes.
func (f *tenantFixture) callEST(t *testing.T, as credential, o *tenant, request string) response {
	method, operation, _ := strings.Cut(request, " ")
	var body string
	if method == http.MethodPost {
		body = base64.StdEncoding.EncodeToString(csrOf(t, pkitest.Key(t), o.name+".test"))
	}
	r, _ := f.roundTrip(t, credential{cert: as.cert}, method, "https://"+f.n1.config.Listen.EST+"/.well-known/est/"+o.name+"-ca.server/"+operation, body,
		"Content-Type", "application/pkcs10", "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(":"+as.token)))
	switch r.outcome {
	case "401 Unauthorized":
		r.outcome = unauthenticated
	case "403 Forbidden":
		r.outcome = denied
	}
	return r
}

// A label grants nothing: each route must match the API route behind it.
func (f *tenantFixture) estMatrix() matrix {
	send := func(request string, as func(callerSet) credential) sendFunc {
		return func(t *testing.T, c callerSet) response { return f.callEST(t, as(c), f.target(c), request) }
	}
	registered := func(c callerSet) credential { return credential{cert: f.tenants[c].clientCert} }
	leaf := func(c callerSet) credential {
		o := f.tenants[c]
		if o.leaf == nil {
			return credential{}
		}
		return credential{cert: &tls.Certificate{Certificate: [][]byte{o.leaf.Raw}, PrivateKey: o.leafKey}}
	}
	return matrix{entryPoints: est.Routes(), rows: []matrixRow{
		{"GET cacerts", allTenants, expect{allowed: allTenants}, send("GET cacerts", f.credential)},
		{"GET csrattrs", allTenants, expect{allowed: allTenants}, send("GET csrattrs", f.credential)},
		{"POST simpleenroll", allUsers, expect{allowed: asOwner | asSigner, unauthenticated: noCredential}, send("POST simpleenroll", f.credential)},
		{"POST simpleenroll: registered client certificate", allTenants, expect{unauthenticated: allTenants}, send("POST simpleenroll", registered)},
		{"POST simpleenroll: renewal", allTenants, expect{allowed: asOwner, unauthenticated: allTenants &^ asOwner}, send("POST simpleenroll", leaf)},
		{"POST simplereenroll", allTenants, expect{allowed: asOwner, unauthenticated: asAnonymous}, send("POST simplereenroll", leaf)},
		{"POST simplereenroll: registered client certificate", allTenants, expect{denied: allTenants}, send("POST simplereenroll", registered)},
		{"POST simplereenroll: token without the key", allUsers, expect{unauthenticated: allUsers}, send("POST simplereenroll", f.credential)},
	}}
}
