package api

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net/url"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestSpellingThatIssuesAlsoSelects(t *testing.T) {
	n := startWithSSO(t)
	n.addIssuer()
	terms := pki.Builtin("client").Terms
	terms.Names = []lifecycle.NameRule{{Requester: "engineers", DNS: []string{"**.test", "=*.wild.test"}, IPs: []string{"::/0", "0.0.0.0/0"},
		URIs: []string{"https://**"}, Emails: []string{"*@*"}, UPNs: []string{"*@*"}}}
	n.ledger.Must(t, &command.SetProfile{Name: "any", Terms: terms})
	serials := map[string]string{}
	for _, in := range []wire.IssueCertificate{
		{DNS: []string{"DB.corp.test."}}, {DNS: []string{"www.Bücher.test"}}, {DNS: []string{"*.wild.test."}},
		{IPs: []string{"2001:DB8:0:0::01"}}, {IPs: []string{"::ffff:10.0.0.1"}}, {URIs: []string{"HTTPS://Corp.test/a|b"}},
		{Emails: []string{"Carol@Bücher.test"}}, {UPNs: []string{"Jörg@Köln.test"}},
	} {
		der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, newKey(t))
		if err != nil {
			t.Fatal(err)
		}
		in.Profile, in.CSR = "any", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))
		name := slices.Concat(in.DNS, in.IPs, in.URIs, in.Emails, in.UPNs)[0]
		serials[name] = get[wire.IssuedCertificate](t, n.ask("carol", "POST", wire.Path(wire.PathIssueCertificate, "ca"), in)).Serial
	}
	selects := func(selector string, names ...string) {
		t.Helper()
		var got, want []string
		for query := (url.Values{wire.QueryName: {selector}, wire.QueryLimit: {"1"}}); ; {
			page := get[wire.List[wire.Certificate]](t, n.ask("admin", "GET", wire.PathCertificates+"?"+query.Encode(), nil))
			for _, c := range page.Items {
				got = append(got, c.Serial)
			}
			if page.Next == "" {
				break
			}
			query.Set(wire.QueryCursor, string(page.Next))
		}
		for _, name := range names {
			want = append(want, serials[name])
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q selects %v, want %v", selector, got, want)
		}
	}
	for name := range serials {
		selects(name, name)
	}
	selects("d*.corp.test.", "DB.corp.test.")
	selects("*.bücher.test", "www.Bücher.test")
	selects("*@bücher.test", "Carol@Bücher.test")
	selects("*bücher*", "Carol@Bücher.test", "www.Bücher.test")
	selects("*w.Bücher.t*", "www.Bücher.test")
	selects("www.bücher.*", "www.Bücher.test")
	selects("*büche*")
	selects("*.")
}
