//go:build linux

package daemon

import (
	"cmp"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// contentProfiles allow the owner one value of each field, and every other signer none.
var contentProfiles = map[string]string{
	"content": `{"extended_usage":["clientAuth"],"common_name":"request","names_optional":true,"names":[
		{"requester":"alice","subject":["O=dev"],"upns":["alice@corp.test"],"uris":["urn:alice:*"],"policies":["1.2.3"],"extensions":["1.2.4"]},
		{"requester":"*"}]}`,
	"own-name":   `{"names":[{"requester":"*","dns":["{requester}.test"]}]}`,
	"claim-name": `{"names":[{"requester":"*","dns":["{claim:sub}.test"]}]}`,
	"fixed":      `{"subject":["O=system:masters"],"upns":["root@corp.test"],"uris":["urn:a:b"],"policies":["1.2.3"],"extensions":[{"oid":"1.2.4","text":"x"}],"names":[{"requester":"alice"}]}`,
	"sub-ca":     `{"subject":["CN=mesh"],"ca":{},"names":[{"requester":"*"}]}`,
	"others-ca":  `{"subject":["CN=mesh"],"ca":{"requesters":["mesh"]},"names":[{"requester":"*"}]}`,
	"no-rule-ca": `{"subject":["CN=mesh"],"ca":{},"names":[{"requester":"nobody"}]}`,
	"ssh-vendor": `{"usage":["ssh-login"],"extended_usage":["login@github.com={requester}"],"names":[{"requester":"alice","logins":["git"]}]}`,
	"ssh-claim":  `{"usage":["ssh-login"],"extended_usage":["login@github.com={claim:sub}"],"names":[{"requester":"*","logins":["git"]}]}`,
	"ssh-deploy": `{"usage":["ssh-login"],"critical_options":{"force_command":"deploy"},"names":[{"requester":"alice","logins":["deploy"]}]}`,
}

// profileRows cover the fields of profiles and the permission cert.issue_ca.
func (f *tenantFixture) profileRows() (rows []matrixRow) {
	const signers = asOwner | asSigner
	owner, nobody := expect{allowed: asOwner, "certificate_refused": asSigner}, expect{"certificate_refused": signers}
	nobodyListed := expect{"certificate_refused": asSigner}
	issue := func(variant, profile, fields string, want expect) apiRow {
		return apiRow{name: "cert.issue: " + variant, object: "$t-ca", body: `{"profile":"` + profile + `","csr":$csr` + fields + `}`, want: want}
	}
	sshSign := func(variant, profile, login string, want expect) apiRow {
		return apiRow{name: "ssh.sign: " + variant, object: "$t-ssh", body: `{"profile":"` + profile + `","public_key":$sshKey,"logins":["` + login + `"]}`, want: want}
	}
	for _, row := range []apiRow{
		issue("subject", "content", `,"subject":["O=dev"]`, owner),
		issue("subject outside the rule", "content", `,"subject":["O=system:masters"]`, nobody),
		issue("subject with a built-in profile", "client", `,"subject":["O=dev"]`, nobody),
		issue("UPN", "content", `,"upns":["alice@corp.test"]`, owner),
		issue("UPN outside the rule", "content", `,"upns":["root@corp.test"]`, nobody),
		issue("URN", "content", `,"uris":["urn:alice:a"]`, owner),
		issue("URN outside the rule", "content", `,"uris":["urn:bob:a"]`, nobody),
		issue("policy", "content", `,"policies":["1.2.3"]`, owner),
		issue("policy outside the rule", "content", `,"policies":["1.2.5"]`, nobody),
		issue("fixed content", "fixed", "", owner),
		issue("the owner's own name", "own-name", `,"dns":["alice.test"]`, owner),
		issue("claim without a provider's token", "claim-name", `,"dns":["alice.test"]`, nobody),
		issue("subordinate CA", "sub-ca", "", expect{allowed: asOwner}),
		issue("subordinate CA that lists another requester", "others-ca", "", expect{allowed: asOwner}),
		issue("subordinate CA without a rule", "no-rule-ca", "", expect{"certificate_refused": asOwner}),
		issue("SSH profile", "ssh-deploy", "", nobody),
		{name: "cert.issue: subordinate CA as a signer of another's issuer", object: "shared-ca", body: `{"profile":"sub-ca","csr":$csr}`},
		sshSign("profile", "ssh-deploy", "deploy", owner),
		sshSign("own name outside the default profile", "ssh-deploy", "alice", nobody),
		sshSign("vendor extension", "ssh-vendor", "git", owner),
		sshSign("vendor extension with a claim but no provider's token", "ssh-claim", "git", nobody),
		sshSign("X.509 profile", "content", "alice", nobody),
	} {
		rows = append(rows, matrixRow{row.name, allUsers, row.want, func(t *testing.T, c callerSet) response {
			f.ensureContentProfiles(t)
			return f.callAPI(t, f.credential(c), f.target(c), row)
		}})
	}
	withToken := func(t *testing.T, c callerSet) response {
		f.ensureContentProfiles(t)
		token := credential{token: f.idp.Token("chancery", "sub", f.tenants[c].name)}
		return f.callAPI(t, token, f.tenants[asOwner], issue("", "claim-name", `,"dns":["alice.test"]`, nil))
	}
	hasExtension := func(c *x509.Certificate) bool { return len(c.UnhandledCriticalExtensions) > 0 }
	hasGroup := func(c *x509.Certificate) bool { return len(pki.CertificateSubject(c)) > 1 }
	extension := func(id ...int) x509.CertificateRequest {
		return x509.CertificateRequest{ExtraExtensions: []pkix.Extension{{Id: id, Critical: true, Value: []byte{0x30, 3, 1, 1, 0xff}}}}
	}
	return append(rows,
		matrixRow{"cert.issue: the owner's claim", signers, owner, withToken},
		matrixRow{"cert.issue: extension in the CSR", signers, expect{allowed: asOwner, hidden: asSigner}, f.signCSR(extension(1, 2, 4), hasExtension)},
		matrixRow{"cert.issue: extension outside the rule", signers, expect{hidden: signers}, f.signCSR(extension(1, 2, 5), hasExtension)},
		matrixRow{"cert.issue: CA:TRUE with an end-entity profile", signers, nobody, f.signCSR(extension(2, 5, 29, 19), hasExtension)},
		matrixRow{"cert.issue: group in the CSR", signers, expect{allowed: asOwner, hidden: asSigner},
			f.signCSR(x509.CertificateRequest{Subject: pkix.Name{Organization: []string{"dev"}}}, hasGroup)},
		matrixRow{"cert.issue: subordinate CA as an operator and signer", asOperator, nil, f.subordinateAsOperator},
		matrixRow{"cert.issue: subordinate CA as a listed requester", asSigner, expect{allowed: asSigner}, f.subordinateAsListed("signer:alice-ca", "", "")},
		matrixRow{"cert.issue: listed requester without the signer role", asSigner, nil, f.subordinateAsListed("operator:*", "", "")},
		matrixRow{"cert.issue: listed requester of another issuer", asSigner, nil, f.subordinateAsListed("signer:shared-ca", "", "")},
		matrixRow{"cert.issue: listed requester with another CA profile", asSigner, nil, f.subordinateAsListed("signer:alice-ca", "sub-ca", "")},
		matrixRow{"cert.issue: listed requester outside the rule", asSigner, nobodyListed, f.subordinateAsListed("signer:alice-ca", "", `,"dns":["alice.test"]`)},
	)
}

// ensureContentProfiles sends JSON that omits the fields with defaults.
func (f *tenantFixture) ensureContentProfiles(t *testing.T) {
	for name, terms := range contentProfiles {
		if f.view().Profile(name) != nil {
			continue
		}
		f.setup(t, "/v1/profiles/"+name, `{"terms":`+terms+`}`)
		if got := f.view().Profile(name).Backdate; got != lifecycle.Backdate {
			t.Errorf("profile %s has backdate %s", name, got)
		}
	}
}

// signCSR is hidden if the certificate lacks the content, and the response says so.
func (f *tenantFixture) signCSR(csr x509.CertificateRequest, has func(*x509.Certificate) bool) sendFunc {
	return func(t *testing.T, c callerSet) response {
		f.ensureContentProfiles(t)
		der := must(x509.CreateCertificateRequest(rand.Reader, &csr, pkitest.Key(t)))(t)
		r, _ := f.roundTrip(t, f.credential(c), http.MethodPost, f.apiURL("/v1/issuers/alice-ca/certificates"),
			toJSON(t, wire.IssueCertificate{Profile: "content", CSR: pemText("CERTIFICATE REQUEST", der)}))
		if r.outcome != allowed {
			return r
		}
		issued := fromJSON[wire.IssuedCertificate](t, r)
		if !has(parseLeaf(t, issued.PEM)) {
			r.outcome = hidden
		}
		if (r.outcome == hidden) != (len(issued.Warnings) > 0) {
			t.Errorf("got %q with warnings %q", r.outcome, strings.Join(issued.Warnings, "; "))
		}
		return r
	}
}

func (f *tenantFixture) subordinateAsOperator(t *testing.T, _ callerSet) response {
	f.ensureContentProfiles(t)
	o := newTenant(t, f.uniqueName())
	f.addPrincipal(t, o, "operator:*", "signer:*")
	return f.postAs(t, o, "/v1/issuers/alice-ca/certificates", `{"profile":"sub-ca","csr":$csr}`)
}

// subordinateAsListed requests a CA as a new principal that a CA profile lists. An empty profile
// selects that one.
func (f *tenantFixture) subordinateAsListed(role, profile, fields string) sendFunc {
	return func(t *testing.T, _ callerSet) response {
		f.ensureContentProfiles(t)
		o := newTenant(t, f.uniqueName())
		f.addPrincipal(t, o, role)
		f.setup(t, "/v1/profiles/"+o.name, `{"terms":{"subject":["CN=mesh"],"ca":{"requesters":["`+o.name+`"]},"names":[{"requester":"*"}]}}`)
		return f.postAs(t, o, "/v1/issuers/alice-ca/certificates", `{"profile":"`+cmp.Or(profile, o.name)+`","csr":$csr`+fields+`}`)
	}
}
