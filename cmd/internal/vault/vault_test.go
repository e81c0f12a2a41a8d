package vault

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	issueWeb = "POST pki/issue/web_server"
	forA     = `{"common_name":"a.corp.test"}`
)

func parseCertificates(t *testing.T, text string) []*x509.Certificate {
	t.Helper()
	certs, err := userinput.Certificates("response", []byte(text))
	check(t, err)
	return certs
}

func TestCertificateRecordsTheVaultAPI(t *testing.T) {
	f := newFixture(t)
	f.ok(t, issueWeb, forA)
	serials, err := f.Ledger.View().SerialsNamed("a.corp.test")
	check(t, err)
	certs, err := f.Ledger.View().CertificatesOf(serials)
	check(t, err)
	if len(certs) != 1 || !command.IsVaultRequestID(certs[0].RequestID) {
		t.Errorf("certificates = %+v, want one with a marked request ID", certs)
	}
}

func TestIssue(t *testing.T) {
	f := newFixture(t)
	r := f.ok(t, "PUT shop/pki/issue/Web.Server/", `{"common_name":"a.corp.test","alt_names":"b.corp.test, a.corp.test","ip_sans":["127.0.0.1"],
		"uri_sans":"spiffe://corp.test/a","ttl":"90d","exclude_cn_from_sans":"false","other_sans":"","colour":1}`)
	cert := parseCertificates(t, r.text("certificate"))[0]
	if got := fmt.Sprint(cert.Subject, cert.DNSNames, cert.IPAddresses, cert.URIs); got != "CN=a.corp.test [a.corp.test b.corp.test] [127.0.0.1] [spiffe://corp.test/a]" {
		t.Errorf("got the names %s", got)
	}
	if left := cert.NotAfter.Sub(f.Ledger.Clock().Now()).Round(time.Minute); left != 2*time.Hour || r.Data["expiration"] != float64(cert.NotAfter.Unix()) {
		t.Errorf("it expires in %s, at %v", left, r.Data["expiration"])
	}
	if w := strings.Join(r.Warnings, "\n"); !strings.Contains(w, "cut to 2h") || !strings.Contains(w, "colour") {
		t.Errorf("got the warnings %q", r.Warnings)
	}
	check(t, cert.CheckSignatureFrom(parseCertificates(t, r.text("issuing_ca"))[0]))
	if len(f.inner) != 1 || f.inner[0].RemoteAddr != "127.0.0.9:1234" {
		t.Errorf("want one inner request with the caller's address, got %v", f.inner)
	}

	r = f.ok(t, issueWeb, `{"common_name":"app","alt_names":"b.corp.test","exclude_cn_from_sans":true,"format":"der"}`)
	der, err := base64.StdEncoding.DecodeString(r.text("certificate"))
	check(t, err)
	cert, err = x509.ParseCertificate(der)
	check(t, err)
	if !slices.Equal(cert.DNSNames, []string{"b.corp.test"}) || r.text("serial_number") != withColons(fmt.Sprintf("%040x", cert.SerialNumber)) {
		t.Errorf("got the names %v and the serial %s", cert.DNSNames, r.text("serial_number"))
	}
}

func TestCommonNameOfCSRBecomesAlternativeName(t *testing.T) {
	f := newFixture(t)
	template := &x509.CertificateRequest{Subject: pkix.Name{CommonName: "a.corp.test"}, DNSNames: []string{"b.corp.test"}}
	der, err := x509.CreateCertificateRequest(rand.Reader, template, pkitest.Key(t))
	check(t, err)
	r := f.ok(t, "POST pki/sign/web_server", fmt.Sprintf(`{"csr":%q}`, encodePEM("CERTIFICATE REQUEST", der)))
	got := parseCertificates(t, r.text("certificate"))[0].DNSNames
	if slices.Sort(got); !slices.Equal(got, []string{"a.corp.test", "b.corp.test"}) {
		t.Errorf("got the names %v", got)
	}
}

func TestExcludedCommonNameIsNoAlternativeName(t *testing.T) {
	f := newFixture(t)
	request := func(dns ...string) string {
		der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "app"}, DNSNames: dns}, pkitest.Key(t))
		check(t, err)
		return fmt.Sprintf(`{"exclude_cn_from_sans":true,"csr":%q}`, encodePEM("CERTIFICATE REQUEST", der))
	}
	for route, body := range map[string]string{issueWeb: `{"common_name":"a.corp.test","exclude_cn_from_sans":true}`, "POST pki/sign/web_server": request()} {
		if r := f.expect(t, http.StatusBadRequest, appToken, route, body); !strings.Contains(r.Errors[0], "names_optional") {
			t.Errorf("%s: got %s", route, r.Body)
		}
	}
	r := f.ok(t, "POST pki/sign/web_server", request("b.corp.test"))
	if got := parseCertificates(t, r.text("certificate"))[0].DNSNames; !slices.Equal(got, []string{"b.corp.test"}) {
		t.Errorf("with a name in the CSR: got the names %v", got)
	}

	terms := pki.Builtin("client").Terms
	terms.CommonName, terms.NamesOptional, terms.DefaultValidity = "request", true, lifecycle.Hour
	terms.Names = []lifecycle.NameRule{{Requester: "*", DNS: []string{"**.corp.test"}}}
	f.Ledger.Must(t, &command.SetProfile{Name: "people", Terms: terms})
	r = f.ok(t, "POST pki/sign/people", request())
	if cert := parseCertificates(t, r.text("certificate"))[0]; len(cert.DNSNames) > 0 || cert.Subject.CommonName != "app" {
		t.Errorf("with names_optional: got the subject %s and the names %v", cert.Subject, cert.DNSNames)
	}
}

func TestPrivateKeyFormats(t *testing.T) {
	f := newFixture(t)
	for _, c := range []struct{ keyType, format, kind, block string }{
		{"P-256", "", "ec", "EC PRIVATE KEY"}, {"P-384", "pkcs8", "ec", "PRIVATE KEY"},
		{"RSA-2048", "der", "rsa", "RSA PRIVATE KEY"}, {"Ed25519", "", "ed25519", "PRIVATE KEY"},
	} {
		f.addProfile(t, "typed", c.keyType)
		r := f.ok(t, "POST pki/issue/typed", `{"common_name":"a.corp.test","format":"pem_bundle","private_key_format":"`+c.format+`"}`)
		bundle := []byte(r.text("certificate"))
		if _, err := tls.X509KeyPair(bundle, bundle); err != nil || r.text("private_key_type") != c.kind || !strings.HasPrefix(r.text("private_key"), "-----BEGIN "+c.block) {
			t.Errorf("%+v: got %s, %.40q, %v", c, r.text("private_key_type"), r.text("private_key"), err)
		}
		if line := strings.Split(r.text("private_key"), "\n")[1]; strings.Contains(f.log.String()+fmt.Sprint(f.journal.Records), line) {
			t.Errorf("%s: the key was logged", c.keyType)
		}
	}
}

func TestDeniedIssueGeneratesNoRSAKeyAndIsAudited(t *testing.T) {
	f := newFixture(t)
	f.addProfile(t, "rsa", "RSA-4096")
	f.handler.rsaSlots = nil // generation would wait, and then fail with 503
	f.expect(t, http.StatusForbidden, "wrong", "POST pki/issue/rsa", forA)
	f.expect(t, http.StatusForbidden, tenantToken, "POST pki/issue/rsa", forA)
	if !slices.ContainsFunc(f.journal.Records, func(r audit.Record) bool { return r.Principal == "tenant" && !r.Allowed }) {
		t.Errorf("the denial is not among %+v", f.journal.Records)
	}
}

func TestRevoke(t *testing.T) {
	f := newFixture(t)
	serial := f.ok(t, issueWeb, forA).text("serial_number")
	body := `{"serial_number":"` + strings.ReplaceAll(serial, ":", "-") + `"}`
	revokedAt := func() any { return f.ok(t, "GET pki/cert/"+serial, "").Data["revocation_time"] }

	f.Ledger.FailNext(ledger.ErrIndeterminate)
	f.expect(t, http.StatusServiceUnavailable, appToken, "POST pki/revoke", body)
	if at := revokedAt(); at != 0.0 {
		t.Fatalf("revoked at %v", at)
	}
	for range 2 {
		if at := f.ok(t, "POST pki/revoke", body).Data["revocation_time"]; at == 0.0 || at != revokedAt() {
			t.Errorf("revoke reports %v, and cert %v", at, revokedAt())
		}
		f.Ledger.Pass(t, time.Minute)
	}

	own := parseCertificates(t, f.ok(t, issueWeb, forA).text("certificate"))[0].Raw
	forged := slices.Clone(own)
	forged[len(forged)-1] ^= 1
	f.expect(t, http.StatusBadRequest, appToken, "POST pki/revoke", fmt.Sprintf(`{"certificate":%q}`, encodePEM("CERTIFICATE", forged)))
	f.ok(t, "POST pki/revoke", fmt.Sprintf(`{"certificate":%q}`, encodePEM("CERTIFICATE", own)))

	f.Ledger.Must(t, &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: "app", Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "*"}, {Role: lifecycle.Operator, Keys: "*"}}}})
	other := f.Issue(0, "a.corp.test")
	f.expect(t, http.StatusNotFound, appToken, "GET pki/cert/"+other.Serial().String(), "")
	f.expect(t, http.StatusBadRequest, appToken, "POST pki/revoke", `{"serial_number":"`+other.Serial().String()+`"}`)
	f.expect(t, http.StatusBadRequest, appToken, "POST pki/revoke", fmt.Sprintf(`{"certificate":%q}`, encodePEM("CERTIFICATE", other.Cert.Raw)))
}

func TestLoginEndsWithItsCredential(t *testing.T) {
	f := newFixture(t)
	before := f.Ledger.View().Position()
	login := f.expect(t, http.StatusOK, "", "POST auth/k8s/prod/login", `{"role_id":"old","secret_id":"`+appToken+`\n"}`)
	token := login.Auth.ClientToken
	if strings.Contains(token, appToken) || login.Auth.LeaseDuration != 3600 || len(login.Warnings) > 0 {
		t.Errorf("got %s", login.Body)
	}
	if f.Ledger.View().Position() != before {
		t.Error("the login changed the state")
	}
	f.expect(t, http.StatusForbidden, "", "POST auth/approle/login", `{"secret_id":"`+token+`"}`)
	f.expect(t, http.StatusOK, token, "GET auth/token/lookup-self", "")
	f.expect(t, http.StatusNoContent, appToken, "POST auth/token/revoke-self", "")
	f.expect(t, http.StatusForbidden, token, "GET auth/token/lookup-self", "")
	if r := f.expect(t, http.StatusMethodNotAllowed, "", "GET auth/token/lookup/"+token, ""); strings.Contains(r.Body.String()+f.log.String(), token[len(loginPrefix):][:40]) {
		t.Errorf("the secret is in %s or in the log", r.Body)
	}
}

func TestTransit(t *testing.T) {
	f := newFixture(t)
	digest := sha256.Sum256([]byte("hi"))
	prehashed := `"prehashed":"true","input":"` + base64.StdEncoding.EncodeToString(digest[:]) + `"`
	for i, c := range []struct {
		alg           lifecycle.Algorithm
		keyType       string
		fields, wrong string
	}{
		{lifecycle.ES256, "ecdsa-p256", prehashed + `,"signature_algorithm":"pkcs1v15"`, `"input":"aGk=","hash_algorithm":"sha2-512"`},
		{lifecycle.ES256, "ecdsa-p256", `"input":"aGk=","marshaling_algorithm":"jws"`, `"input":"aGk=","batch_input":[{"input":"aGk="}]`},
		{lifecycle.ES384, "ecdsa-p384", `"input":"aGk=","hash_algorithm":"sha2-384"`, `"input":"aGk="`},
		{lifecycle.EdDSA, "ed25519", `"input":"aGk="`, prehashed},
		{lifecycle.RS256, "rsa-2048", `"input":"aGk=","signature_algorithm":"pkcs1v15"`, `"input":"aGk="`},
		{lifecycle.PS256, "rsa-2048", `"input":"aGk="`, `"input":"aGk=","salt_length":"auto"`},
	} {
		name := fmt.Sprint("key-", i)
		f.addKey(t, lifecycle.KeyID(name), lifecycle.ForArtifact, c.alg)
		key := f.ok(t, "GET transit/keys/"+name, "")
		public := key.Data["keys"].(object)["1"].(object)["public_key"].(string)
		if key.text("type") != c.keyType || key.Data["latest_version"] != 1.0 || strings.HasPrefix(public, "-----") == (c.alg == lifecycle.EdDSA) {
			t.Errorf("%s: got %s", c.alg, key.Body)
		}
		signature := `"signature":"` + f.ok(t, "POST transit/sign/"+name, `{"key_version":"0",`+c.fields+"}").text("signature") + `",`
		if len(f.inner) != 1 {
			t.Errorf("%s: %d inner requests for a signature", c.alg, len(f.inner))
		}
		for message, want := range map[string]bool{"aGk=": true, "aG8=": false} {
			if r := f.ok(t, "POST transit/verify/"+name, "{"+signature+c.fields+`,"prehashed":false,"input":"`+message+`"}`); r.Data["valid"] != want ||
				strings.Contains(r.Body.String(), "salt") != (c.alg == lifecycle.PS256 && !want) {
				t.Errorf("%s with %s: got %s", c.alg, message, r.Body)
			}
		}
		f.expect(t, http.StatusBadRequest, appToken, "POST transit/sign/"+name, "{"+c.wrong+"}")
		f.expect(t, http.StatusBadRequest, appToken, "POST transit/verify/"+name, "{"+signature+c.wrong+"}")
	}

	signature := f.ok(t, "POST transit/sign/release/sha2-256", `{"input":"aGk="}`).text("signature")
	raw, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(signature, "vault:v1:"))
	check(t, err)
	public, err := hsm.ParseSPKI(f.Ledger.View().Instance("release", 1, f.Nodes[0]).SPKI)
	check(t, err)
	check(t, (&x509.Certificate{PublicKey: public}).CheckSignature(x509.ECDSAWithSHA256, []byte("hi"), raw))

	f.Ledger.Must(t, &command.Revoke{Key: "release", Reason: lifecycle.KeyCompromise})
	f.expect(t, http.StatusBadRequest, appToken, "GET transit/keys/release", "")
	if r := f.ok(t, "POST transit/verify/release", `{"input":"aGk=","signature":"`+signature+`"}`); r.Data["valid"] != false {
		t.Errorf("after a compromise: %s", r.Body)
	}
}

func TestSSHRoleSelectsProfile(t *testing.T) {
	f := newFixture(t)
	f.addKey(t, "ssh", lifecycle.ForSSH, lifecycle.EdDSA)
	body := signingRequests(t)["POST ssh/sign/ops"]
	for _, test := range []struct{ key, profile string }{{"people", "login"}, {"ssh", "login"}, {"people", "people-login"}} {
		name := test.profile
		f.mount(t, "ssh="+test.key)
		terms := pki.Builtin(lifecycle.ProfileSSHLogin).Terms
		terms.Names = []lifecycle.NameRule{{Requester: "app", Logins: []string{"app"}}}
		terms.CriticalOptions = &lifecycle.CriticalOptions{ForceCommand: name}
		f.Ledger.Must(t, &command.SetProfile{Name: name, Terms: terms})
		signed := f.expect(t, http.StatusOK, appToken, "POST ssh/sign/login", body).text("signed_key")
		key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(signed))
		check(t, err)
		if got := key.(*ssh.Certificate).CriticalOptions["force-command"]; got != name {
			t.Errorf("got the forced command %q, want %q", got, name)
		}
	}
}

func TestBadInput(t *testing.T) {
	f := newFixture(t)
	valid := signingRequests(t)
	for request, fields := range map[string][]string{
		issueWeb: {`"not_after":"2030-01-01T00:00:00Z"`, `"other_sans":["1.2;UTF8:a"]`, `"key_type":"rsa"`, `"issuer_ref":"next"`, `"format":"p12"`,
			`"ttl":"soon"`, `"ttl":-5`, `"ttl":"1ns"`, `"ttl":{}`, `"exclude_cn_from_sans":"maybe"`, `"alt_names":"a.example.org"`, `"ip_sans":"x"`},
		"POST pki/sign/web_server":  {`"csr":""`, `"csr":"x"`},
		"POST ssh/sign/ops":         {`"extensions":"permit-pty"`, `"critical_options":{"force-command":"x"}`, `"key_id":"x"`, `"cert_type":"x"`, `"cert_type":"host","valid_principals":""`, `"valid_principals":"root"`},
		"POST transit/sign/release": {`"key_version":2`, `"key_version":-1`, `"input":"!"`, `"input":null`, `"prehashed":true`},
	} {
		for _, field := range fields {
			f.expect(t, http.StatusBadRequest, appToken, request, strings.TrimSuffix(valid[request], "}")+","+field+"}")
		}
		for _, body := range []string{"{", "[]", valid[request] + "{}", valid[request] + strings.Repeat(" ", wire.MaxSignBytes)} {
			f.expect(t, http.StatusBadRequest, appToken, request, body)
		}
		r := newRequest(appToken, request, valid[request])
		r.Header.Set("X-Vault-Wrap-TTL", "60")
		if got := f.serve(r); got.Code != http.StatusBadRequest {
			t.Errorf("%s with response wrapping: got %d", request, got.Code)
		}
		f.ok(t, request, valid[request])
	}
	for request, status := range map[string]int{
		"POST pki/issue/unknown": 400, "POST rel/sign/people": 400, "GET transit/keys/people": 400, "GET transit/keys/unknown": 404, "GET rel/keys/people": 404,
		"GET secret/data/db": 405, "DELETE transit/keys/release": 405, "POST transit/keys/release": 405, "GET pki": 405,
		"GET transit/keys/../../keys": 405, "GET transit//keys/release": 405, "GET shop%2Fpki/ca": 405, "GET transit/keys/release/versions": 400,
	} {
		f.expect(t, status, appToken, request, forA)
	}
}

func TestLongListIsRejectedEarly(t *testing.T) {
	f := newFixture(t)
	for _, names := range []string{`"` + strings.Repeat("a,", 1000) + `"`, "[" + strings.Repeat(`"a",`, 1000) + `"a"]`} {
		if r := f.expect(t, http.StatusBadRequest, appToken, issueWeb, `{"alt_names":`+names+"}"); !strings.Contains(r.Errors[0], "alt_names must have at most") {
			t.Errorf("got %s", r.Body)
		}
	}
}

func TestLongestMountWins(t *testing.T) {
	f := newFixture(t)
	f.mount(t, "a=*", "a/keys=people", "shop/a=root")
	f.ok(t, "GET a/keys/public_key", "")
	r := newRequest("", "GET a/ca_chain", "")
	r.Header.Set("X-Vault-Namespace", "shop/")
	if got := f.serve(r); got.Code != http.StatusOK || !parseCertificates(t, got.Body.String())[0].Equal(f.Root.Cert) {
		t.Errorf("in a namespace: got %d %s", got.Code, got.Body)
	}
}

func TestKeyCreatedAfterItsMountIsChecked(t *testing.T) {
	f := newFixture(t)
	f.mount(t, "ssh=later")
	f.expect(t, http.StatusMethodNotAllowed, "", "GET ssh/public_key", "")
	f.Ledger.Must(t, &command.CreateKey{Name: "later", Purpose: lifecycle.ForSSH, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "platform", Reason: "test",
		Policy: lifecycle.DefaultPolicy(lifecycle.ForSSH, lifecycle.ES256), Instances: []command.Intent{{Node: f.Nodes[0], CKAID: lifecycle.CKAID{1}}}})
	f.expect(t, http.StatusBadRequest, "", "GET ssh/public_key", "")
	f.expect(t, http.StatusBadRequest, appToken, "POST ssh/sign/ops", signingRequests(t)["POST ssh/sign/ops"])
}

func TestTrustAnchorsNeedTLSAndAFreshState(t *testing.T) {
	f := newFixture(t)
	anchors := []string{"GET pki/ca", "GET pki/ca/pem", "GET pki/ca_chain", "GET pki/cert/ca", "GET pki/cert/ca_chain", "GET ssh/public_key",
		"GET pki/issuer/default", "GET pki/issuer/default/json", "GET pki/issuer/default/der", "GET pki/issuer/default/pem", "GET ssh/config/ca"}
	plain := func(request, body string) int {
		r := newRequest(appToken, request, body)
		r.TLS = nil
		return f.serve(r).Code
	}
	for _, request := range slices.Concat(anchors, []string{issueWeb, "POST auth/approle/login", "GET auth/token/lookup-self"}) {
		if got := plain(request, forA); got != http.StatusForbidden || len(f.inner) > 0 {
			t.Errorf("%s without TLS: got %d", request, got)
		}
	}
	if r := f.ok(t, "GET pki/ca", ""); r.Body.String() != string(f.Root.Cert.Raw) {
		t.Errorf("pki/ca is not the CA certificate in DER: %.40q", r.Body)
	}
	f.Ledger.SetStale(true)
	for _, request := range append(anchors, "GET unknown/ca") {
		f.expect(t, http.StatusServiceUnavailable, "", request, "")
	}
	f.Ledger.SetStale(false)
	for _, key := range []lifecycle.KeyID{pkitest.RootName, "people"} {
		f.Ledger.Must(t, &command.Revoke{Key: key, Reason: lifecycle.KeyCompromise})
	}
	for _, request := range anchors {
		if r := f.serve(newRequest("", request, "")); r.Code/100 != 4 {
			t.Errorf("%s after a compromise: got %d %s", request, r.Code, r.Body)
		}
	}
}

func TestCacheableResponsesVaryByNamespace(t *testing.T) {
	f := newFixture(t)
	f.handler.Public = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Vary", "Accept")
		fmt.Fprint(w, "a CRL")
	})
	if got := f.ok(t, "GET pki/crl", "").Header().Get("Vary"); got != "X-Vault-Namespace, Accept" {
		t.Errorf("got Vary: %s", got)
	}
}

func TestCRLAsJSON(t *testing.T) {
	f := newFixture(t)
	bundle := encodePEM("X509 CRL", make([]byte, 100_000))
	f.handler.Public = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(bundle))
	})
	for request, field := range map[string]string{"GET pki/cert/crl": "certificate", "GET pki/issuer/default/crl": "crl"} {
		r := newRequest("", request, "")
		r.Header.Set("Range", "bytes=0-9")
		got := f.serve(r)
		if got.Header().Get("Transfer-Encoding") != "chunked" {
			t.Errorf("%s would not count as a download", request)
		}
		if got.Code != http.StatusOK || got.text(field) != bundle || got.Header().Get("Content-Length") != "" {
			t.Errorf("%s: got %d %v %.200s", request, got.Code, got.Header(), got.Body)
		}
	}
	if got := f.expect(t, http.StatusOK, "", "HEAD pki/cert/crl", ""); got.text("certificate") != "" {
		t.Error("HEAD encoded the bundle")
	}
}

func TestReadMount(t *testing.T) {
	f := newFixture(t)
	for path, want := range map[string]string{"pki": "pki", "shop/pki/": "pki", "ssh": "ssh", "rel": "transit"} {
		if got := f.ok(t, "GET sys/mounts/"+path, "").text("type"); got != want {
			t.Errorf("%s has the type %q, want %q", path, got, want)
		}
	}
	for _, path := range []string{"shop", "pki/tune", "secret"} {
		f.expect(t, http.StatusMethodNotAllowed, appToken, "GET sys/mounts/"+path, "")
	}
}

func TestErrorsNameTheRemedy(t *testing.T) {
	f := newFixture(t)
	body := `{"input":"` + strings.Repeat("A", 200_000) + `"}`
	for request, want := range map[string]string{"POST auth/token/create": "skip_child_token", "POST transit/sign/release": "72 KiB: send its hash with prehashed=true"} {
		if r := f.serve(newRequest(appToken, request, body)); r.Code/100 != 4 || !strings.Contains(r.Errors[0], want) {
			t.Errorf("%s: got %d %s", request, r.Code, r.Body)
		}
	}
}

func TestHealthFollowsReadiness(t *testing.T) {
	f := newFixture(t)
	f.ok(t, "GET sys/health", "")
	f.ready = errors.New("drained")
	for request, status := range map[string]int{"GET sys/health": 503, "GET sys/health?sealedcode=299": 299, "GET sys/seal-status": 200} {
		if r := f.serve(newRequest("", request, "")); r.Code != status || !strings.Contains(r.Body.String(), `"sealed":true`) {
			t.Errorf("%s: got %d %s", request, r.Code, r.Body)
		}
	}
}

// TestNothingIsReleasedAfterFence holds each signing route between its admission and its release, and
// ends its permission. The test of that name in authority/issuing covers every such command.
func TestNothingIsReleasedAfterFence(t *testing.T) {
	for request, body := range signingRequests(t) {
		key := map[string]lifecycle.KeyID{"POST pki": "root", "POST ssh": "people", "POST transit": "release"}[strings.Split(request, "/")[0]]
		for _, fence := range []command.Body{
			&command.RevokeToken{ID: appToken[4:20]}, &command.RevokePrincipal{Name: "app"}, &command.Revoke{Key: key, Reason: lifecycle.KeyCompromise},
		} {
			f, held := newFixture(t), false
			f.journal.OnIntent = func() {
				held, f.journal.OnIntent = true, nil
				f.Ledger.Must(t, fence)
			}
			if r := f.serve(newRequest(loginPrefix+appToken, request, body)); !held || r.Code/100 != 4 || r.Data != nil {
				t.Errorf("%s after %s: held = %t, got %d %s", request, fence.Kind(), held, r.Code, r.Body)
			}
		}
	}
}

func TestSignatureHasWriteDeadline(t *testing.T) {
	if r := newFixture(t).ok(t, "POST transit/sign/release", `{"input":"aGk="}`); r.deadline.IsZero() {
		t.Error("the age limit does not reach the caller's connection")
	}
}

// Only a request whose token the API checks may bypass the queues for anonymous work. That holds for a
// request with invalid input too, and its error must not reveal the state to a stranger.
func TestAnonymousRoutesAreBounded(t *testing.T) {
	f := newFixture(t)
	mounts := map[mountKind]string{pkiMount: "pki/", sshMount: "ssh/", transitMount: "transit/"}
	for _, rt := range routes {
		request := strings.NewReplacer(" ", " "+mounts[rt.mount], "*", "unknown").Replace(rt.pattern)
		if f.handler.Authenticates(newRequest("", request, "")) {
			t.Errorf("%s bypasses the queues without a token", request)
		}
		r := newRequest("wrong", request, "{")
		if exempt := f.handler.Authenticates(r); exempt != (rt.access == needsToken) {
			t.Errorf("%s: bypasses the queues = %t", request, exempt)
		} else if got := f.serve(r); exempt && (got.Code != http.StatusForbidden || len(f.inner) != 1) {
			t.Errorf("%s: got %d after %d inner requests", request, got.Code, len(f.inner))
		}
	}
	for _, request := range []string{"POST pki/issue/unknown", "POST transit/sign/unknown", "POST transit/sign/release/sha2-512", "POST transit/verify/corp"} {
		f.expect(t, http.StatusForbidden, tenantToken, request, `{"input":"aGk=","signature":"vault:v1:aGk="}`)
	}
}

func FuzzRequest(f *testing.F) {
	node := newFixture(f)
	for request, body := range signingRequests(f) {
		method, path, _ := strings.Cut(request, " ")
		f.Add(method, path, "", body)
	}
	for _, path := range []string{"transit/keys/release", "transit/keys/..%2F..%2Ftokens", "pki/cert/01:02", "pki/cert/..", "pki/cert/ca", "pki/ocsp//../../roots.pem", "pki/crl", "ssh/public_key"} {
		f.Add(http.MethodGet, path, "", "")
	}
	f.Add(http.MethodPut, "pki/revoke", "shop", `{"serial_number":"0x-1"}`)
	f.Add(http.MethodPost, "transit/verify/release/sha2-256", "", `{"input":"","signature":"vault:v1:"}`)
	f.Add(http.MethodPost, "auth/a/login", "", `{"jwt":"eyJ.a.b\n"}`)
	reachable := regexp.MustCompile(`^(GET /v1/(auth/whoami|keys/[a-z0-9-]+|certificates/[0-9a-f]+)|` +
		`POST /v1/(auth/can-i|keys/[a-z0-9-]+/(sign|verify)|keys/people/ssh|issuers/root/certificates|revocations/certificates))$`)
	f.Fuzz(func(t *testing.T, method, path, namespace, body string) {
		target, err := url.ParseRequestURI("/v1/" + path)
		if err != nil || strings.Contains(target.RawQuery, "code=") {
			t.Skip("net/http rejects the path, or the caller chooses the status")
		}
		r := newRequest(loginPrefix+appToken, "GET /", body)
		r.Method, r.URL = method, target
		r.Header.Set("X-Vault-Namespace", namespace)
		node.log.Reset()
		got := node.serve(r)
		if got.Code >= http.StatusInternalServerError || got.Code >= http.StatusBadRequest && len(got.Errors) != 1 {
			t.Errorf("got %d %s\n%s", got.Code, got.Body, &node.log)
		}
		for _, inner := range node.inner {
			if !reachable.MatchString(inner.Method + " " + inner.URL.Path) {
				t.Errorf("it reached %s %s", inner.Method, inner.URL.Path)
			}
		}
	})
}
