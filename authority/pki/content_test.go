package pki

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"

	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// completed reads a profile as profile set does.
func completed(t *testing.T, text string) (*Profile, error) {
	t.Helper()
	terms := lifecycle.ProfileTerms{Backdate: lifecycle.Backdate}
	if _, err := toml.Decode(text, &terms); err != nil {
		t.Fatal(err)
	}
	Complete("test", &terms)
	return NewProfile("test", 1, compose.SetProfile("test", terms).Terms), CheckProfile(&terms)
}

func profileOf(t *testing.T, text string) *Profile {
	t.Helper()
	p, err := completed(t, text)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// csrFile parses a request in testdata, which must give the same result as PEM and as DER.
func csrFile(t *testing.T, name string) *Request {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(text)
	if _, err := ParseCSR(block.Bytes); err != nil {
		t.Fatal(err)
	}
	r, err := ParseCSR(text)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func (c *testCA) issue(t *testing.T, p *Profile, who Requester, r *Request) (*x509.Certificate, error) {
	t.Helper()
	d, err := c.Draft(Order{Request: r, Requester: who, Profile: p, Serial: serial(t), Now: now, AllowCA: true})
	if err != nil {
		return nil, err
	}
	return c.sign(t, d), nil
}

func (c *testCA) mustIssue(t *testing.T, p *Profile, who Requester, r *Request) *x509.Certificate {
	t.Helper()
	cert, err := c.issue(t, p, who, r)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Errorf("got error %v, want %q", err, part)
	}
}

func wantOmitted(t *testing.T, r *Request, cert *x509.Certificate, parts ...string) {
	t.Helper()
	if got := r.Omitted(cert); !slices.EqualFunc(got, parts, strings.Contains) {
		t.Errorf("got warnings %q, want %q", got, parts)
	}
}

const (
	clientFields = "extended_usage = ['clientAuth']\ncommon_name = 'request'\nnames_optional = true\n"
	anyRequester = "\n[[names]]\nrequester = '*'\n"
)

func TestCSRsThatOpenSSLReads(t *testing.T) {
	ca := newRoot(t, lifecycle.ES256)
	for file, want := range map[string]struct {
		first   string
		count   int
		omitted []string
	}{
		"noattributes.csr": {"box.corp.test", 1, nil},
		"printable-at.csr": {"a.corp.test", 1, []string{"O=A&B_Corp", "CN=a_b.corp.test"}},
		"dot.csr":          {"web.corp.test", 1, nil},
		"sans100.csr":      {"h1.corp.test", 100, nil},
	} {
		r := csrFile(t, file)
		cert := ca.mustIssue(t, Builtin("server"), operator, r)
		if len(cert.DNSNames) != want.count || cert.DNSNames[0] != want.first {
			t.Errorf("%s: got %v", file, cert.DNSNames)
		}
		wantOmitted(t, r, cert, want.omitted...)
	}
	lenient := ca.mustIssue(t, profileOf(t, anyRequester+"dns = ['**']\nsubject = ['O=*']"), operator, csrFile(t, "printable-at.csr"))
	if got := CertificateSubject(lenient).String(); got != "O=A&B_Corp" {
		t.Errorf("got subject %s", got)
	}
}

func TestOmittedPartsAreNamed(t *testing.T) {
	ca := newRoot(t, lifecycle.ES256)
	r := csrFile(t, "kubelet.csr")
	wantOmitted(t, r, ca.mustIssue(t, Builtin("client"), operator, r), "O=system:nodes")
	r = csrFile(t, "extensions.csr")
	wantOmitted(t, r, ca.mustIssue(t, Builtin("client"), operator, r), "policy 1.3.6.1.4.1.32473.1", "Must-Staple", "critical extension 1.3.6.1.4.1.32473.2")

	r = csrFile(t, "usages.csr")
	wantOmitted(t, r, ca.mustIssue(t, Builtin("server"), operator, r), "key usage keyCertSign", "timeStamping", "challengePassword")
}

func TestSubjectByRule(t *testing.T) {
	ca, w1 := newRoot(t, lifecycle.ES256), Requester{Name: "w1"}
	nodes := profileOf(t, clientFields+anyRequester+"subject = ['O=system:nodes', 'CN=system:node:{requester}']")
	r := csrFile(t, "kubelet.csr")
	cert := ca.mustIssue(t, nodes, w1, r)
	if got := CertificateSubject(cert).String(); got != "CN=system:node:w1,O=system:nodes" {
		t.Errorf("got subject %s", got)
	}
	wantOmitted(t, r, cert)
	_, err := ca.issue(t, nodes, Requester{Name: "w2"}, r)
	wantError(t, err, "common name")
	_, err = ca.issue(t, profileOf(t, clientFields+anyRequester+"subject = ['O=dev', 'CN=*']"), w1, r)
	wantError(t, err, "its rule allows dev for O")

	fixed := profileOf(t, clientFields+"subject = ['DC=test', 'C=DE', 'O=Müller', 'OU={claim:teams}']"+anyRequester)
	w1.Claim = func(string) []string { return []string{"a", "b,c"} }
	if got := CertificateSubject(ca.mustIssue(t, fixed, w1, request(t, keyOf(t, KeyP256), "", Names{}))).String(); got != `CN=w1,OU=b\,c,OU=a,O=Müller,C=DE,DC=test` {
		t.Errorf("got subject %s", got)
	}
}

func TestRequiredContentIsNeverOmitted(t *testing.T) {
	ca := newRoot(t, lifecycle.ES256)
	for want, ask := range map[string][2][]string{"O=admins": {{"O=admins"}, nil}, "policy 1.2.3": {nil, {"1.2.3"}}} {
		r := request(t, keyOf(t, KeyP256), "", Names{})
		if err := r.Require(ask[0], ask[1]); err != nil {
			t.Fatal(err)
		}
		_, err := ca.issue(t, Builtin("client"), operator, r)
		wantError(t, err, want)
	}
}

func TestPoliciesAndExtensions(t *testing.T) {
	ca, r := newRoot(t, lifecycle.ES256), csrFile(t, "extensions.csr")
	const names = anyRequester + "dns = ['**']\n"
	allowed := profileOf(t, clientFields+names+"policies = ['1.3.6.1.4.1.32473.1']\nextensions = ['1.3.6.1.5.5.7.1.24', '1.3.6.1.4.1.32473.2']")
	wantOmitted(t, r, ca.mustIssue(t, allowed, operator, r))

	fixed := profileOf(t, clientFields+"policies = ['2.25.329800735698586629295641978511506172918']\n"+
		"extensions = [{oid = '1.3.6.1.5.5.7.1.24', der = '30:03:02:01:05'}, {oid = '1.3.6.1.4.1.32473.2', text = 'guest', critical = true}]"+
		names+"extensions = ['1.3.6.1.4.1.32473.2']")
	cert := ca.mustIssue(t, fixed, operator, r)
	wantOmitted(t, r, cert, "policy 1.3.6.1.4.1.32473.1", "value of extension 1.3.6.1.4.1.32473.2")
	if got := fmt.Sprint(cert.Policies, cert.UnhandledCriticalExtensions); got != "[2.25.329800735698586629295641978511506172918] [1.3.6.1.4.1.32473.2]" {
		t.Errorf("got %s", got)
	}
}

func TestCustomExtensionCannotOverride(t *testing.T) {
	root := newRoot(t, lifecycle.ES256)
	oids := []string{"2.5.29.30", "2.5.29.32", "2.5.29.7", "1.3.6.1.5.5.7.48.1.5", "2.16.840.1.113730.1.1", "1.3.6.1.4.1.311.21.10"}
	for _, e := range root.mustIssue(t, Builtin("server"), operator, csrFile(t, "dot.csr")).Extensions {
		oids = append(oids, e.Id.String())
	}
	for _, oid := range oids {
		for _, text := range []string{"extensions = [{oid = '" + oid + "', der = '3000'}]", anyRequester + "extensions = ['" + oid + "']"} {
			_, err := completed(t, text)
			wantError(t, err, "controlled by Chancery")
		}
	}
}

func TestUPNsAndURNs(t *testing.T) {
	ca, user := newRoot(t, lifecycle.ES256), Requester{Name: "user1"}
	r := csrFile(t, "upn.csr")
	_, err := ca.issue(t, Builtin("client"), operator, r)
	wantError(t, err, "UPN user1@corp.test")
	p := profileOf(t, clientFields+"uris = ['urn:user:{requester}']"+anyRequester+"upns = ['{requester}@corp.test']\nuris = ['urn:plant:*:server']")
	r.Names.URIs = []string{"urn:plant:opcua:server"}
	if got := CertificateNames(ca.mustIssue(t, p, user, r)).all(); fmt.Sprint(got) != "[urn:plant:opcua:server urn:user:user1 user1@corp.test]" {
		t.Errorf("got names %v", got)
	}
	_, err = ca.issue(t, Builtin("client"), operator, r)
	wantError(t, err, "URI urn:plant:opcua:server")
	r.Names.URIs = []string{"urn:plant:a:b:server"}
	_, err = ca.issue(t, p, user, r)
	wantError(t, err, "URI urn:plant:a:b:server")
}

func TestURNUnderNameConstraints(t *testing.T) {
	p := profileOf(t, anyRequester+"uris = ['urn:plant:**']\ndns = ['**']")
	issue := func(c lifecycle.NameConstraints, dns string) error {
		_, err := rootWith(t, lifecycle.ES256, c).issue(t, p, operator, request(t, keyOf(t, KeyP256), "", Names{DNS: []string{dns}, URIs: []string{"urn:plant:opcua"}}))
		return err
	}
	if err := issue(lifecycle.NameConstraints{PermittedDNS: []string{"corp.test"}}, "a.corp.test"); err != nil {
		t.Error(err)
	}
	wantError(t, issue(lifecycle.NameConstraints{PermittedDNS: []string{"corp.test"}}, "a.other.test"), "a.other.test")
	wantError(t, issue(lifecycle.NameConstraints{PermittedURIs: []string{"corp.test"}}, "a.corp.test"), "urn:plant:opcua")
}

func TestRenewalKeepsContent(t *testing.T) {
	ca, r := newRoot(t, lifecycle.ES256), csrFile(t, "extensions.csr")
	if err := r.Require([]string{"OU=b", "O=a"}, nil); err != nil {
		t.Fatal(err)
	}
	const rule = clientFields + "subject = ['C=DE']\nupns = ['{requester}@corp.test']" + anyRequester + "dns = ['**']\n"
	p := profileOf(t, rule+"subject = ['O=a', 'OU=*']\npolicies = ['1.3.6.1.4.1.32473.1']\nextensions = ['1.3.6.1.4.1.32473.2']")
	old := ca.mustIssue(t, p, operator, r)
	next := request(t, keyOf(t, KeyP256), "", Names{}).Renewing(old, true)
	if cert := ca.mustIssue(t, p, operator, next); !slices.Equal(cert.RawSubject, old.RawSubject) || len(cert.Extensions) != len(old.Extensions) {
		t.Errorf("got %s with %d extensions, want %s with %d", cert.Subject, len(cert.Extensions), old.Subject, len(old.Extensions))
	}
	wantOmitted(t, next, ca.mustIssue(t, profileOf(t, rule+"subject = ['O=a', 'OU=*']"), operator, next), "policy", "critical extension")
	_, err := ca.issue(t, profileOf(t, rule+"subject = ['OU=*']"), operator, next)
	wantError(t, err, "O=a")
}

func TestSubordinateCA(t *testing.T) {
	root, r := newRoot(t, lifecycle.ES256), csrFile(t, "sub-ca.csr")
	const base = "common_name = 'request'\ndefault_validity = '1h'" + anyRequester + "subject = ['CN=*']\n[ca]\n"
	p := profileOf(t, base+"constraints.permitted_dns = ['cluster.local']")
	cert := root.mustIssue(t, p, operator, r)
	if !cert.IsCA || !cert.MaxPathLenZero || cert.KeyUsage != usageOfCA&^x509.KeyUsageDigitalSignature || len(cert.CRLDistributionPoints) == 0 ||
		!cert.PermittedDNSDomainsCritical || fmt.Sprint(cert.PermittedDNSDomains) != "[cluster.local]" {
		t.Errorf("got %+v", cert)
	}
	wantOmitted(t, r, cert)

	_, err := root.issue(t, Builtin("server"), operator, r)
	wantError(t, err, "CA:TRUE")
	_, err = root.Draft(Order{Request: r, Requester: operator, Profile: p, Serial: serial(t), Now: now})
	wantError(t, err, "may not have")
	_, err = root.issuing(t, lifecycle.ES256, nil).issue(t, p, operator, r)
	wantError(t, err, "has path length 0")
	for want, constraints := range map[string]BasicConstraints{"allows at most 0": {true, 1}, "CA:FALSE": {false, -1}} {
		r.BasicConstraints = &constraints
		_, err = root.issue(t, p, operator, r)
		wantError(t, err, want)
	}
}

func TestSubordinateConstraints(t *testing.T) {
	root, r := newRoot(t, lifecycle.ES256), csrFile(t, "sub-ca.csr")
	const perNamespace = "permitted_dns = ['{claim:ns}.local']\npermitted_uris = ['.{requester}.local']"
	for name, c := range map[string]struct {
		constraints string
		namespaces  []string
		want, err   string // permitted DNS names, permitted URIs, excluded DNS names
	}{
		"variables":              {constraints: perNamespace, namespaces: []string{"shop", "bank"}, want: "[shop.local bank.local] [.mesh.local] []"},
		"missing claim":          {constraints: perNamespace, err: "no usable value"},
		"empty claim":            {constraints: perNamespace, namespaces: []string{""}, err: "no usable value"},
		"claim with a dot":       {constraints: perNamespace, namespaces: []string{"a.b"}, err: "no usable value"},
		"whole name":             {constraints: "permitted_dns = ['{claim:ns}']", namespaces: []string{"bank.local"}, err: "no usable value"},
		"unconstrained":          {want: "[] [] [corp.test]"},
		"reserved name inside":   {constraints: "permitted_dns = ['test']", want: "[test] [] [corp.test]"},
		"wildcard":               {constraints: "permitted_dns = ['corp.test']", err: "could impersonate pki.corp.test"},
		"wildcard below a dot":   {constraints: "permitted_dns = ['.corp.test']", err: "could impersonate pki.corp.test"},
		"reserved name itself":   {constraints: "permitted_dns = ['pki.corp.test']", err: "could impersonate pki.corp.test"},
		"sibling":                {constraints: "permitted_dns = ['mesh.corp.test']", want: "[mesh.corp.test] [] []"},
		"listed requester":       {constraints: "permitted_uris = ['a.test']\n[ca]\nrequesters = ['mesh']", want: "[invalid] [a.test] []"},
		"reserved name by claim": {constraints: "permitted_dns = ['{claim:ns}.test']", namespaces: []string{"corp"}, err: "could impersonate pki.corp.test"},
		"reserved name excluded": {constraints: "excluded_dns = ['corp.test']", want: "[] [] [corp.test]"},
	} {
		t.Run(name, func(t *testing.T) {
			p := profileOf(t, "common_name = 'request'\ndefault_validity = '1h'"+anyRequester+"subject = ['CN=*']\n[ca.constraints]\n"+c.constraints)
			who := Requester{Name: "mesh", Claim: func(string) []string { return c.namespaces }}
			d, err := root.Draft(Order{Request: r, Requester: who, Profile: p, Serial: serial(t), Now: now, AllowCA: true, Reserved: []string{"pki.corp.test"}})
			if c.err != "" {
				wantError(t, err, c.err)
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprint(d.trial.PermittedDNSDomains, d.trial.PermittedURIDomains, d.trial.ExcludedDNSDomains); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestOmittedFieldsHaveBuiltinValues(t *testing.T) {
	got, want := profileOf(t, "max_validity = '7d'").Terms, Builtin("server").Terms
	if !slices.Equal(got.Keys, want.Keys) || !slices.Equal(got.Usage, want.Usage) || got.DefaultValidity != 7*lifecycle.Day || len(got.Names) > 0 {
		t.Errorf("got %+v", got)
	}
	if got := profileOf(t, "usage = ['ssh-login']").Terms; got.DefaultValidity != 8*lifecycle.Hour || len(got.ExtendedUsage) > 0 {
		t.Errorf("got %+v", got)
	}
}

func TestInvalidContent(t *testing.T) {
	for text, want := range map[string]string{
		"subject = ['X=1']":                                                       "unknown subject attribute",
		"subject = ['O']":                                                         "TYPE=VALUE",
		"subject = ['C=Germany']":                                                 "1 to 2 characters",
		"subject = ['O=*']":                                                       "cannot be a pattern",
		"subject = ['CN=a']\ncommon_name = 'first'":                               "two sources",
		"upns = ['nobody']":                                                       "not a valid UPN",
		"policies = ['1.02.3']":                                                   "not a valid OID",
		"extensions = [{oid = '2.5.029.19', der = '3000'}]":                       "not a valid OID",
		"extensions = [{oid = '1.2.3'}]":                                          "either der or text",
		"extensions = [{oid = '1.2.3', der = '3005'}]":                            "one DER element",
		"usage = ['keyCertSign']":                                                 "[ca] table",
		"critical_options.force_command = 'true'":                                 "ssh-login",
		anyRequester + "subject = ['CN=a']":                                       "common_name",
		anyRequester + "dns = ['{name}.test']":                                    "unknown variable",
		anyRequester + "uris = ['{requester}://a']":                               "scheme",
		anyRequester + "ips = ['{claim:ip}']":                                     "address range",
		"no_revocation = true\n[ca]":                                              "revocable",
		"store = false\nmax_validity = '1d'\n[ca]":                                "always stored",
		"extended_usage = ['1.3.6.1.5.5.7.3.9']\n[ca]":                            "OCSPSigning",
		"ca.constraints.permitted_dns = ['*.test']":                               "asterisk",
		"ca.constraints.permitted_dns = ['{name}.test']":                          "unknown variable",
		"ca.constraints.permitted_dns = ['={claim:host}']":                        "no host name",
		"ca.constraints.excluded_dns = ['{requester}.test']":                      "cannot contain variables",
		"ca.requesters = ['*']":                                                   "exact names",
		"ca.requesters = ['role:signer']":                                         "exact names",
		"ca.requesters = ['']":                                                    "exact names",
		"usage = ['ssh-login']\nsubject = ['O=a']":                                "for X.509",
		"usage = ['ssh-host']\ncritical_options.verify_required = true":           "host certificates",
		"usage = ['ssh-login']\ncritical_options.source_address = ['10.0.0.1/8']": "source_address",
	} {
		_, err := completed(t, text)
		wantError(t, err, want)
	}
}

func TestOversizedCertificateIsRejected(t *testing.T) {
	r := request(t, keyOf(t, KeyP256), "", Names{})
	for i := range 200 {
		r.Names.DNS = append(r.Names.DNS, fmt.Sprintf("%s%d.test", strings.Repeat("a", 50), i))
	}
	_, err := newRoot(t, lifecycle.ES256).issue(t, Builtin("server"), operator, r)
	wantError(t, err, "request fewer names")

	r = request(t, keyOf(t, KeyP256), "", Names{})
	for i := range 80 { // escaping doubles the size of the subject's text
		r.Subject = append(r.Subject, Attribute{"2.5.4.11", fmt.Sprint(strings.Repeat(",", 60), i)})
	}
	_, err = newRoot(t, lifecycle.ES256).issue(t, profileOf(t, clientFields+anyRequester+"subject = ['OU=*']"), operator, r)
	wantError(t, err, "request fewer attributes")
}

func TestOmittedEscapesInvalidUTF8(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{
		"M\xfcller\x00": `"O=M\ufffdller\x00"`,
		"M\ufffdller":   `"O=M\ufffdller"`,
		"Müller":        `"O=Müller"`,
	} {
		r := &Request{Subject: Subject{{"2.5.4.10", value}}}
		wantOmitted(t, r, &x509.Certificate{}, want)
	}
}

// FuzzCSRContent reaches the parsers that the signature check hides from FuzzParseCSR.
func FuzzCSRContent(f *testing.F) {
	for _, name := range []string{"extensions", "printable-at", "sub-ca", "upn", "usages"} {
		text, err := os.ReadFile(filepath.Join("testdata", name+".csr"))
		if err != nil {
			f.Fatal(err)
		}
		parts, err := findCSR(text)
		if err != nil {
			f.Fatal(err)
		}
		f.Add([]byte(parts.subject), []byte(parts.attributes))
	}
	ca, base := newRoot(f, lifecycle.ES256), request(f, keyOf(f, KeyP256), "", Names{})
	f.Fuzz(func(t *testing.T, subject, attributes []byte) {
		r := *base
		var err error
		if r.Subject, err = parseSubject(subject); err != nil || r.readAttributes(attributes, true) != nil {
			return
		}
		r.CommonName = r.Subject.commonName()
		p := profileOf(t, clientFields+anyRequester+"dns = ['**']\nupns = ['*@*']\nsubject = ['CN=*', 'O=*']\nextensions = ['1.3.6.1.4.1.32473.2']")
		cert, err := ca.issue(t, p, operator, &r)
		if err != nil {
			return
		}
		other := func(a Attribute) bool { return !a.isCommonName() && a.kind().name != "O" }
		if cert.IsCA || len(cert.Policies) > 0 || slices.ContainsFunc(CertificateSubject(cert), other) {
			t.Errorf("the certificate has content that its profile does not allow: %+v", cert)
		}
		if slices.ContainsFunc(r.Subject, other) && len(r.Omitted(cert)) == 0 {
			t.Errorf("no warning for %s", r.Subject)
		}
		for _, w := range r.Omitted(cert) {
			if !lifecycle.Printable(w) {
				t.Errorf("warning %q has a control character", w)
			}
		}
	})
}
