package pki

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestCAWithMappedRangeIssues(t *testing.T) {
	names := lifecycle.NameConstraints{PermittedDNS: []string{"corp.test"}, ExcludedIPs: []string{"::ffff:0:0/96"}}
	root := rootWith(t, lifecycle.ES256, names)
	if ranges := root.Cert.ExcludedIPRanges; len(ranges) != 1 || !hasMappedRange(root.Cert) || !slices.Equal(root.Cert.PermittedDNSDomains, names.PermittedDNS) {
		t.Fatalf("the root excludes %v and permits %q", ranges, root.Cert.PermittedDNSDomains)
	}

	profile := *Builtin("server")
	profile.Terms.Names = []lifecycle.NameRule{{Requester: "*", DNS: []string{"**.corp.test"}}}
	r := request(t, keyOf(t, KeyP256), "", Names{DNS: []string{"web.corp.test"}})
	d, err := root.issuing(t, lifecycle.ES256, nil).Draft(Order{Request: r, Requester: Requester{Name: "web"}, Profile: &profile, Serial: serial(t), Now: now})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(d.Warnings, func(w string) bool { return strings.Contains(w, "Go 1.27") }) {
		t.Errorf("got the warnings %q", d.Warnings)
	}
}

func TestNameConstraintsAreEncodedAsByGo(t *testing.T) {
	template := new(x509.Certificate)
	err := constrain(template, &lifecycle.NameConstraints{
		PermittedDNS: []string{"a.test", ".b.test"}, PermittedIPs: []string{"10.0.0.0/8", "2001:db8::/32"}, PermittedEmails: []string{"a.test"}, PermittedURIs: []string{".a.test"},
		ExcludedDNS: []string{"x.a.test"}, ExcludedIPs: []string{"10.1.0.0/16"}, ExcludedEmails: []string{"x@a.test"}, ExcludedURIs: []string{"x.a.test"},
	})
	if err != nil {
		t.Fatal(err)
	}
	key := keyOf(t, KeyP256)
	cert, err := CreateCertificate(template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	want := cert.Extensions[slices.IndexFunc(cert.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(oidNameConstraints) })]
	if got, err := encodeNameConstraints(template); err != nil || !bytes.Equal(got.Value, want.Value) || got.Critical != want.Critical {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}
