package pki

import (
	"encoding/pem"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TestCommonNameUnderConstraints: what is issued below a CA that constrains names is taken by
// OpenSSL, and has a DNS name where Java would hold a common name of one label against the
// constraints (seen with Java 17: "name constraints check failed"). The rest is refused.
func TestCommonNameUnderConstraints(t *testing.T) {
	root := newRoot(t, lifecycle.ES256)
	ca := root.issuing(t, lifecycle.ES256, func(terms *lifecycle.IssuerTerms) {
		terms.Names.PermittedDNS, terms.Names.PermittedIPs = []string{"corp.test"}, []string{"10.0.0.0/8"}
	})
	dir := t.TempDir()
	file := func(name string, der []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	above, issuer := file("root.pem", root.Cert.Raw), file("ca.pem", ca.Cert.Raw)
	signer := Requester{Name: "web-01", Roles: []lifecycle.Role{lifecycle.Signer}}
	client := Builtin("client").Terms
	client.Names = append(slices.Clone(Builtin("server").Terms.Names), lifecycle.NameRule{Requester: signer.Name})
	for _, c := range []struct {
		name  string // asked for; "" = the requester's
		who   Requester
		names Names
		dns   []string // in the certificate
		want  string   // in the refusal; "" = it is issued
	}{
		{who: operator, dns: []string{"olga.corp.test"}},
		{name: "Olga", who: operator, dns: []string{"olga.corp.test"}},
		{name: "Olga Smith", who: operator},
		{name: "olga@example.com", who: operator},
		{name: "olga", who: operator, names: Names{Emails: []string{"olga@example.com"}}, dns: []string{"olga.corp.test"}},
		{name: "olga.corp.test", who: operator},
		{name: "olga.example.com", who: operator, want: "looks like a host name"},
		{name: "olga.example.com", who: operator, names: Names{URIs: []string{"spiffe://corp.test/olga"}}, want: "looks like a host name"},
		{name: "olga.example.com", who: operator, names: Names{DNS: []string{"a.corp.test"}}, dns: []string{"a.corp.test"}},
		{name: "192.0.2.1", who: operator, want: "looks like an address"},
		{who: signer}, // may have no DNS name, and OpenSSL takes it
	} {
		d, err := ca.Draft(Order{Request: request(t, keyOf(t, KeyP256), c.name, c.names), Requester: c.who, Profile: NewProfile("client", 1, client), Serial: serial(t), Now: now})
		if c.want != "" {
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%q: %v, want %q", c.name, err, c.want)
			}
			continue
		}
		if err != nil {
			t.Errorf("%q: %v", c.name, err)
			continue
		}
		warnsOfJava := slices.ContainsFunc(d.Warnings, func(w string) bool { return strings.HasPrefix(w, "Java will reject") })
		if want := c.who.Name == signer.Name; warnsOfJava != want {
			t.Errorf("%q of %s: got the warnings %q", c.name, c.who.Name, d.Warnings)
		}
		cert := ca.sign(t, d)
		if !slices.Equal(cert.DNSNames, c.dns) || !slices.Equal(d.Names.DNS, c.dns) || c.name != "" && cert.Subject.CommonName != c.name {
			t.Errorf("%q: %s with %v", c.name, cert.Subject, cert.DNSNames)
		}
		out, err := exec.Command(testenv.Tool(t, "openssl"), "verify", "-no_check_time", "-CAfile", above, "-untrusted", issuer, file("leaf.pem", cert.Raw)).CombinedOutput()
		if err != nil {
			t.Errorf("%q: %v\n%s", c.name, err, out)
		}
	}
}
