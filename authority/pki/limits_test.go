package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/cryptobyte"
	cbasn1 "golang.org/x/crypto/cryptobyte/asn1"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// limitedChain returns an issuer whose chain of three has the fields of limited at the given depth.
// Depth 0 is the issuer itself.
func limitedChain(t *testing.T, limited x509.Certificate, depth int) (*testCA, []*x509.Certificate) {
	t.Helper()
	chain := make([]*x509.Certificate, 3)
	var parent *x509.Certificate
	var parentKey crypto.Signer
	for i := 2; i >= 0; i-- {
		c, key := new(x509.Certificate), keyOf(t, KeyP256)
		if i == depth {
			*c = limited
		}
		c.SerialNumber, c.Subject = big.NewInt(1), pkix.Name{Organization: []string{"Corp"}, CommonName: fmt.Sprint("CA ", i)}
		c.BasicConstraintsValid, c.IsCA, c.MaxPathLen, c.KeyUsage = true, true, -1, usageOfCA
		c.NotBefore, c.NotAfter = timeOf(now.Add(-lifecycle.Day)), timeOf(now.Add(365*lifecycle.Day))
		if parent == nil {
			parent, parentKey = c, key
		}
		der, err := x509.CreateCertificate(rand.Reader, c, parent, key.Public(), parentKey)
		if err != nil {
			t.Fatal(err)
		}
		if chain[i], err = x509.ParseCertificate(der); err != nil {
			t.Fatal(err)
		}
		parent, parentKey = chain[i], key
	}
	ca, err := NewCA(chain[0], lifecycle.ES256, Links{}, chain[1:]...)
	if err != nil {
		t.Fatal(err)
	}
	return &testCA{ca, parentKey, lifecycle.ES256}, chain
}

// rawConstraint returns a CA template with one subtree: 0 for a permitted one, 1 for an excluded one.
func rawConstraint(t *testing.T, list, form cbasn1.Tag, parts ...any) x509.Certificate {
	t.Helper()
	var b cryptobyte.Builder
	b.AddASN1(cbasn1.SEQUENCE, func(b *cryptobyte.Builder) {
		b.AddASN1(list.ContextSpecific().Constructed(), func(b *cryptobyte.Builder) {
			b.AddASN1(cbasn1.SEQUENCE, func(b *cryptobyte.Builder) {
				b.AddASN1(form.ContextSpecific().Constructed(), func(b *cryptobyte.Builder) {
					for _, part := range parts {
						b.MarshalASN1(part)
					}
				})
			})
		})
	})
	return x509.Certificate{ExtraExtensions: []pkix.Extension{{Id: oidNameConstraints, Value: b.BytesOrPanic()}}}
}

func verifyWithOpenSSL(t *testing.T, chain ...*x509.Certificate) {
	t.Helper()
	dir := t.TempDir()
	args := []string{"verify", "-attime", fmt.Sprint(timeOf(now).Unix())}
	for i, flag := range []string{"", "-untrusted", "-untrusted", "-CAfile"} {
		name := filepath.Join(dir, fmt.Sprint(i))
		if err := os.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chain[i].Raw}), 0o600); err != nil {
			t.Fatal(err)
		}
		if flag != "" {
			args = append(args, flag, name)
		}
	}
	if out, err := exec.Command(testenv.Tool(t, "openssl"), append(args, filepath.Join(dir, "0"))...).CombinedOutput(); err != nil {
		t.Errorf("openssl verify: %v\n%s", err, out)
	}
}

func TestChainLimits(t *testing.T) {
	type ca = x509.Certificate
	list := func(s ...string) []string { return s }
	email := func(s string) Names { return Names{Emails: list(s)} }
	uri := func(s string) Names { return Names{URIs: list(s)} }
	dns := func(s string) Names { return Names{DNS: list(s)} }
	directory := func(list cbasn1.Tag, o string, ou ...string) ca {
		return rawConstraint(t, list, 4, pkix.Name{Organization: []string{o}, OrganizationalUnit: ou}.ToRDNSequence())
	}
	upns := rawConstraint(t, 0, 0, oidUPN, asn1.RawValue{Class: asn1.ClassContextSpecific, IsCompound: true, Bytes: []byte("\x0c\x01x")})
	tenNet := []*net.IPNet{{IP: net.IP{10, 0, 0, 0}, Mask: net.CIDRMask(8, 32)}}
	clients := ca{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	host := dns("a.corp.test")
	const (
		rule        = "\n[[names]]\nrequester = '*'\ndns = ['**', '=*.corp.test', '=*.bank.test']\nips = ['0.0.0.0/0', '::/0']\nuris = ['https://**', 'urn:*']\nemails = ['*@*']\n"
		subordinate = "subject = ['CN=sub']\n[ca]"
	)
	for name, tt := range map[string]struct {
		ca               ca
		profile, cn      string
		names            Names
		refusal, warning string
	}{
		"email at the host":            {ca: ca{PermittedEmailAddresses: list("Corp.Test")}, names: email("a@corp.test")},
		"email below the host":         {ca: ca{PermittedEmailAddresses: list("corp.test")}, names: email("a@eu.corp.test"), refusal: "not permitted"},
		"email below the domain":       {ca: ca{PermittedEmailAddresses: list(".corp.test")}, names: email("a@eu.corp.test")},
		"email at the domain":          {ca: ca{PermittedEmailAddresses: list(".corp.test")}, names: email("a@corp.test"), refusal: "not permitted"},
		"mailbox":                      {ca: ca{PermittedEmailAddresses: list("a@Corp.Test")}, names: email("a@corp.test")},
		"mailbox in another case":      {ca: ca{PermittedEmailAddresses: list("a@corp.test")}, names: email("A@corp.test"), refusal: "not permitted"},
		"excluded mailbox":             {ca: ca{ExcludedEmailAddresses: list("a@Corp.Test")}, names: email("a@corp.test"), refusal: "excluded"},
		"email at an excluded host":    {ca: ca{ExcludedEmailAddresses: list("corp.test")}, names: email("a@corp.test"), refusal: "excluded"},
		"email below an excluded host": {ca: ca{ExcludedEmailAddresses: list("corp.test")}, names: email("a@eu.corp.test"), warning: "Go programs"},
		"all emails excluded":          {ca: ca{ExcludedEmailAddresses: list("")}, names: email("a@corp.test"), refusal: "excluded"},
		"email in the subject":         {ca: ca{PermittedEmailAddresses: list("corp.test")}, profile: "subject = ['emailAddress=a@bank.test']", names: host, refusal: "not permitted"},
		"email of a subordinate CA":    {ca: ca{PermittedEmailAddresses: list("corp.test")}, profile: subordinate, names: email("a@eu.corp.test"), refusal: "not permitted"},

		"URI at the host":                {ca: ca{PermittedURIDomains: list("corp.test")}, names: uri("https://corp.test:8443/a")},
		"URI with a colon in its path":   {ca: ca{PermittedURIDomains: list("corp.test")}, names: uri("https://corp.test/a:b"), warning: "OpenSSL 3.0"},
		"URI with a query":               {ca: ca{PermittedURIDomains: list("corp.test")}, profile: "uris = ['https://corp.test?x=1']", warning: "OpenSSL 3.0"},
		"URI with a fragment":            {ca: ca{PermittedURIDomains: list("corp.test")}, profile: "uris = ['https://corp.test#x']", warning: "OpenSSL 3.0"},
		"URI below the host":             {ca: ca{PermittedURIDomains: list("corp.test")}, names: uri("https://eu.corp.test/a"), refusal: "not permitted"},
		"URI below the domain":           {ca: ca{PermittedURIDomains: list(".corp.test")}, names: uri("https://eu.corp.test/a")},
		"URI at the domain":              {ca: ca{PermittedURIDomains: list(".corp.test")}, names: uri("https://corp.test/a"), refusal: "not permitted"},
		"URI at an excluded host":        {ca: ca{ExcludedURIDomains: list("corp.test")}, names: uri("https://corp.test/a"), refusal: "excluded"},
		"URI with an absolute host":      {ca: ca{ExcludedURIDomains: list("corp.test")}, profile: "uris = ['https://corp.test./a']", refusal: "invalid domain"},
		"URI with a dot before its port": {ca: ca{ExcludedURIDomains: list("corp.test")}, profile: "uris = ['https://corp.test.:443/a']", refusal: "require a domain name"},
		"URI with an address":            {ca: ca{ExcludedURIDomains: list("corp.test")}, profile: "uris = ['https://10.0.0.1/a']", refusal: "require a domain name"},
		"URI without a host":             {ca: ca{ExcludedURIDomains: list("corp.test")}, profile: "uris = ['urn:a:b']", refusal: "require a domain name"},

		"DNS below the domain":         {ca: ca{PermittedDNSDomains: list("corp.test")}, names: host},
		"DNS with the same suffix":     {ca: ca{PermittedDNSDomains: list("corp.test")}, names: dns("evilcorp.test"), refusal: "not permitted"},
		"DNS at a domain with a dot":   {ca: ca{PermittedDNSDomains: list(".corp.test")}, names: dns("corp.test"), refusal: "not permitted"},
		"wildcard over an excluded":    {ca: ca{ExcludedDNSDomains: list("a.corp.test")}, names: dns("*.corp.test"), refusal: "excluded"},
		"wildcard in the common name":  {ca: ca{PermittedDNSDomains: list("corp.test")}, profile: "common_name = 'request'", cn: "*.bank.test", names: email("a@corp.test"), refusal: "looks like a host name"},
		"address in the range":         {ca: ca{PermittedIPRanges: tenNet}, names: Names{IPs: list("10.1.2.3")}},
		"address of the other family":  {ca: ca{PermittedIPRanges: tenNet}, names: Names{IPs: list("2001:db8::1")}, refusal: "not permitted"},
		"address in an excluded range": {ca: ca{ExcludedIPRanges: tenNet}, names: Names{IPs: list("10.1.2.3")}, refusal: "excluded"},

		"subject in the directory":      {ca: directory(0, " corp"), profile: "subject = ['O=Corp', 'OU=web']", names: host},
		"subject outside the directory": {ca: directory(0, "Corp"), profile: "subject = ['OU=web', 'O=Corp']", names: host, refusal: "not permitted"},
		"empty subject":                 {ca: directory(0, "Corp"), names: host},
		"excluded subject":              {ca: directory(1, "Corp", "hr"), profile: "subject = ['O=Corp', 'OU=HR', 'CN=a']", names: host, refusal: "excluded"},
		"UPN":                           {ca: upns, profile: "upns = ['a@corp.test']", names: host, refusal: "constraints for UPNs"},
		"no UPN":                        {ca: upns, names: host},

		"purpose of the CA":           {ca: clients, profile: "extended_usage = ['clientAuth']", names: host},
		"purpose as an OID":           {ca: clients, profile: "extended_usage = ['1.3.6.1.5.5.7.3.2']", names: host},
		"another purpose":             {ca: clients, names: host, refusal: "is for 1.3.6.1.5.5.7.3.1 (serverAuth)"},
		"one purpose too many":        {ca: clients, profile: "extended_usage = ['clientAuth', '1.2.3.4']", names: host, refusal: "is for 1.2.3.4"},
		"any purpose":                 {ca: clients, profile: "extended_usage = ['any']", names: host, refusal: "is for any purpose"},
		"CA for any purpose":          {ca: ca{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}, names: host, warning: "OpenSSL may reject"},
		"subordinate without purpose": {ca: clients, profile: subordinate},
		"subordinate for servers":     {ca: clients, profile: "extended_usage = ['serverAuth']\n" + subordinate, refusal: "serverAuth"},
	} {
		t.Run(name, func(t *testing.T) {
			for depth := range 3 {
				issuer, chain := limitedChain(t, tt.ca, depth)
				d, err := issuer.Draft(Order{Request: request(t, keyOf(t, KeyP256), tt.cn, tt.names), Requester: operator,
					Profile: profileOf(t, tt.profile+rule), Serial: serial(t), Now: now, AllowCA: true})
				if tt.refusal != "" {
					wantError(t, err, tt.refusal)
					continue
				}
				if err != nil {
					t.Fatalf("depth %d: %v", depth, err)
				}
				if got := strings.Join(d.Warnings, "\n"); !strings.Contains(got, tt.warning) || tt.warning == "" && got != "" {
					t.Errorf("depth %d: got warnings %q, want %q", depth, got, tt.warning)
				}
				if depth == 2 && tt.warning != "OpenSSL 3.0" { // later versions accept these
					verifyWithOpenSSL(t, append([]*x509.Certificate{issuer.sign(t, d)}, chain...)...)
				}
			}
		})
	}
}

func TestLimitsApplyToIntermediates(t *testing.T) {
	// The two lower CAs have O=Corp, so nothing below them verifies.
	issuer, _ := limitedChain(t, rawConstraint(t, 0, 4, pkix.Name{Organization: []string{"Other"}}.ToRDNSequence()), 2)
	_, err := issuer.Draft(Order{Request: request(t, keyOf(t, KeyP256), "", Names{DNS: []string{"a.test"}}), Requester: operator,
		Profile: Builtin("workload"), Serial: serial(t), Now: now})
	wantError(t, err, `the certificate of CA "CN=CA 0,O=Corp" is invalid`)

	_, err = issuer.DraftCA(CAOrder{Terms: lifecycle.DefaultIssuerTerms(lifecycle.IssuingIssuer, "sub"), Subject: "sub",
		SPKI: spkiOf(t, keyOf(t, KeyP256).Public()), Serial: serial(t), Now: now})
	wantError(t, err, `subject "CN=sub" is not permitted`)
}

func TestResponderBelowRestrictedCA(t *testing.T) {
	issuer, _ := limitedChain(t, x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}, 0)
	if _, err := issuer.Draft(Order{Request: request(t, keyOf(t, KeyP256), "OCSP n1", Names{}), Requester: operator,
		Profile: Builtin(lifecycle.ProfileOCSP), Serial: serial(t), Now: now}); err != nil {
		t.Error(err)
	}
}
