package vault

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/deprecated"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

func sshLoginTerms(extensions ...string) lifecycle.ProfileTerms {
	terms := pki.Builtin(lifecycle.ProfileSSHLogin).Terms
	terms.Names = []lifecycle.NameRule{{Requester: "app", Logins: []string{"app"}}}
	terms.ExtendedUsage = extensions
	return terms
}

func (f *fixture) addSSHProfile(t *testing.T, name string, extensions ...string) {
	f.Ledger.Must(t, &command.SetProfile{Name: name, Terms: sshLoginTerms(extensions...)})
}

// sshRequest returns a valid body, in which field overrides any of the same name.
func sshRequest(t *testing.T, field string) string {
	return strings.TrimSuffix(signingRequests(t)["POST ssh/sign/ops"], "}") + "," + field + "}"
}

func (r *reply) sshCertificate(t *testing.T) *ssh.Certificate {
	cert, err := userinput.SSHCertificate("response", []byte(r.text("signed_key")))
	check(t, err)
	return cert
}

func TestUnknownSSHRole(t *testing.T) {
	f := newFixtureWithoutRoles(t, command.MaxFormat)
	for _, certType := range []string{"user", "host"} {
		body := sshRequest(t, `"cert_type":"`+certType+`"`)
		if r := f.expect(t, http.StatusBadRequest, appToken, "POST ssh/sign/sftp_only", body); !strings.Contains(r.Errors[0], "chancery profile set people-sftp-only") {
			t.Errorf("%s: got the error %q", certType, r.Errors)
		}
		f.expect(t, http.StatusForbidden, tenantToken, "POST ssh/sign/sftp_only", body)
	}
	f.ok(t, "POST ssh/sign/ssh-login", signingRequests(t)["POST ssh/sign/ops"])
}

func TestUnknownSSHRoleInFormat9(t *testing.T) {
	f := newFixtureWithoutRoles(t, command.Format9)
	body := signingRequests(t)["POST ssh/sign/ops"]
	f.addProfile(t, "people-tls", "P-256")
	f.addSSHProfile(t, "admins")
	f.expect(t, http.StatusForbidden, tenantToken, "POST ssh/sign/opps", body)
	f.ok(t, "POST ssh/sign/opps", body)
	f.ok(t, "POST ssh/sign/admins", body)
	want := deprecated.Request{Kind: deprecated.UnknownSSHRole, Key: "people", Name: "opps", Caller: "app"}
	if got := f.handler.Deprecated.Report().Records; len(got) != 1 || got[0].Request != want {
		t.Errorf("got the records %+v, want %+v", got, want)
	}

	f.addSSHProfile(t, "people-ops")
	for _, role := range []string{"opps", "tls", "server"} {
		f.expect(t, http.StatusBadRequest, appToken, "POST ssh/sign/"+role, body)
		f.expect(t, http.StatusForbidden, tenantToken, "POST ssh/sign/"+role, body)
	}
	for _, role := range []string{"ops", "admins"} {
		if r := f.ok(t, "POST ssh/sign/"+role, body); len(r.Warnings) > 0 {
			t.Errorf("%s gives the warnings %q", role, r.Warnings)
		}
	}

	f.addKey(t, "ssh", lifecycle.ForSSH, lifecycle.EdDSA)
	f.addSSHProfile(t, lifecycle.ProfileSSHLogin)
	f.mount(t, "ssh=ssh")
	f.ok(t, "POST ssh/sign/opps", body)
}

func TestSSHProfileRestrictsOnlyItsCertificateType(t *testing.T) {
	f := newFixtureWithoutRoles(t, command.Format9)
	host := pki.Builtin(lifecycle.ProfileSSHHost).Terms
	host.Names = []lifecycle.NameRule{{Requester: "app", DNS: []string{"web.corp.test"}}}
	f.Ledger.Must(t, &command.SetProfile{Name: lifecycle.ProfileSSHHost, Terms: host})
	request := sshRequest(t, `"cert_type":"host","valid_principals":"web.corp.test"`)

	f.addSSHProfile(t, "people-ops")
	if cert := f.ok(t, "POST ssh/sign/servers", request).sshCertificate(t); cert.CertType != ssh.HostCert {
		t.Errorf("got a certificate of type %d", cert.CertType)
	}
	f.Ledger.Must(t, &command.SetProfile{Name: "people-web", Terms: host})
	f.expect(t, http.StatusBadRequest, appToken, "POST ssh/sign/servers", request)
}

func TestSSHProfileOfKeyWithLongerName(t *testing.T) {
	f := newFixtureWithoutRoles(t, command.Format9)
	body := signingRequests(t)["POST ssh/sign/ops"]
	f.addSSHProfile(t, "people-eu-ops")
	f.expect(t, http.StatusBadRequest, appToken, "POST ssh/sign/ops", body) // it is the role eu-ops

	f.addKey(t, "people-eu", lifecycle.ForSSH, lifecycle.EdDSA)
	f.ok(t, "POST ssh/sign/ops", body)
	f.addSSHProfile(t, "people-eu")
	f.expect(t, http.StatusBadRequest, appToken, "POST ssh/sign/ops", body) // it is the role eu
}

func TestSSHLoginDefaultsToCaller(t *testing.T) {
	cert := newFixture(t).ok(t, "POST ssh/sign/ops", sshRequest(t, `"valid_principals":""`)).sshCertificate(t)
	if !slices.Equal(cert.ValidPrincipals, []string{"app"}) {
		t.Errorf("got the logins %q", cert.ValidPrincipals)
	}
}

func TestSSHExtensionsStayWithinProfile(t *testing.T) {
	f := newFixture(t)
	f.addSSHProfile(t, "people-ops", "permit-pty", "permit-user-rc", "login@corp.test=app")
	for requested, want := range map[string]string{
		`{}`:                        "map[login@corp.test:app permit-pty: permit-user-rc:]",
		`{"permit-pty":""}`:         "map[login@corp.test:app permit-pty:]",
		`{"login@corp.test":"app"}`: "map[login@corp.test:app]",
	} {
		cert := f.ok(t, "POST ssh/sign/ops", sshRequest(t, `"extensions":`+requested)).sshCertificate(t)
		if got := fmt.Sprint(cert.Extensions); got != want {
			t.Errorf("%s: got %s, want %s", requested, got, want)
		}
	}
	for _, requested := range []string{`{"permit-port-forwarding":""}`, `{"login@corp.test":"root"}`, `{"permit-pty":"no"}`, `["permit-pty"]`} {
		f.expect(t, http.StatusBadRequest, appToken, "POST ssh/sign/ops", sshRequest(t, `"extensions":`+requested))
	}
}
