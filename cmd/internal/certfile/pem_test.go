package certfile

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// testCertificates returns two leaves with different intermediates below one policy CA, and a leaf
// below another root.
func testCertificates(t testing.TB) map[string]*x509.Certificate {
	root, otherRoot := pkitest.Root(t, "root"), pkitest.Root(t, "other root")
	policy := root.Issuing(t, "policy")
	ca1, ca2, otherCA := policy.Issuing(t, "ca1"), policy.Issuing(t, "ca2"), otherRoot.Issuing(t, "other CA")
	return map[string]*x509.Certificate{
		"root": root.Cert, "policy": policy.Cert, "ca1": ca1.Cert, "ca2": ca2.Cert, "otherRoot": otherRoot.Cert, "otherCA": otherCA.Cert,
		"old": ca1.Issue(t, "a.test", nil).Cert, "new": ca2.Issue(t, "a.test", nil).Cert, "moved": otherCA.Issue(t, "a.test", nil).Cert,
	}
}

// expand replaces $NAME with the PEM block of a certificate.
func expand(certs map[string]*x509.Certificate, text string) string {
	return os.Expand(text, func(name string) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certs[name].Raw}))
	})
}

func TestRenewPEM(t *testing.T) {
	c := testCertificates(t)
	renewal := func(leaf, root string, chain ...string) Renewal {
		r := Renewal{Old: c["old"], New: c[leaf], Root: c[root], Now: time.Now()}
		for _, name := range chain {
			r.Chain = append(r.Chain, c[name])
		}
		return r
	}
	full := renewal("new", "root", "ca2", "policy")
	const other = "-----BEGIN DH PARAMETERS-----\nAAAA\n-----END DH PARAMETERS-----\n"
	for name, tt := range map[string]struct {
		in, want string
		renewal  Renewal
	}{
		"leaf only":          {"$old", "$new$ca2$policy", full},
		"text and blocks":    {"# a \xe4\n$old# b\n$ca1$policy" + other + "end", "# a \xe4\n$new# b\n$ca2$policy" + other + "end", full},
		"unrelated CAs":      {"$old$otherCA$ca1$otherRoot", "$new$otherCA$ca2$policy$otherRoot", full},
		"root first":         {"$root$policy$ca1$old", "$root$policy$ca2$new", full},
		"leaf twice":         {"$old$ca1$old", "$new$ca2$policy$new", full},
		"CA added by a user": {"$old$ca1$policy$root", "$new$ca2$policy$root", renewal("new", "", "ca2")},
		"new root":           {"$old$ca1$policy$root", "$moved$otherCA$otherRoot$root", renewal("moved", "otherRoot", "otherCA")},
		"no root in file":    {"$old$ca1$policy", "$moved$otherCA", renewal("moved", "otherRoot", "otherCA")},
	} {
		for style, format := range map[string]func(string) string{
			"LF":           func(s string) string { return s },
			"BOM and CRLF": func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", "\r\n") },
			"indented":     func(s string) string { return strings.ReplaceAll("cert: |\n"+s, "\n", "\n  ") },
		} {
			got, err := RenewPEM([]byte(format(expand(c, tt.in))), tt.renewal)
			if want := format(expand(c, tt.want)); err != nil || string(got) != want {
				t.Errorf("%s, %s: got %v\n%s\nwant\n%s", name, style, err, got, want)
			}
		}
	}
	old := expand(c, "$old")
	for name, text := range map[string]string{
		"trust settings":   strings.ReplaceAll(old, "CERTIFICATE", "TRUSTED CERTIFICATE"),
		"a copy in a line": old + `pem = "` + strings.ReplaceAll(old, "\n", `\n`) + `"`,
	} {
		if _, err := RenewPEM([]byte(text), full); err != errNotFound {
			t.Errorf("%s: got %v, want %v", name, err, errNotFound)
		}
	}
}

func TestRenewPEMWithMappedAddressConstraint(t *testing.T) {
	root := pkitest.Root(t, "root")
	c := map[string]*x509.Certificate{
		"root": {Raw: root.ExcludingMappedAddresses(t)},
		"old":  root.Issue(t, "a.test", nil).Cert,
		"new":  root.Issue(t, "a.test", nil).Cert,
	}
	got, err := RenewPEM([]byte(expand(c, "$old$root")), Renewal{Old: c["old"], New: c["new"], Now: time.Now()})
	if want := expand(c, "$new$root"); err != nil || string(got) != want {
		t.Errorf("got %v\n%s\nwant\n%s", err, got, want)
	}
}

func FuzzRenewPEM(f *testing.F) {
	c := testCertificates(f)
	r := Renewal{Old: c["old"], New: c["new"], Chain: []*x509.Certificate{c["ca2"]}, Now: time.Now()}
	f.Add("# text\n", "\r\n  ", "end")
	f.Fuzz(func(t *testing.T, before, between, after string) {
		got, err := RenewPEM([]byte(before+expand(c, "$old")+between+expand(c, "$ca1")+after), r)
		if err != nil {
			return
		}
		if certs, err := userinput.Certificates("result", got); err != nil || count(certs, r.Old) != 0 || count(certs, r.New) == 0 || count(certs, r.Chain[0]) == 0 {
			t.Errorf("the result lacks the new chain: %v\n%s", err, got)
		}
		if !bytes.HasPrefix(got, []byte(before)) || !bytes.Contains(got, []byte(strings.TrimRight(between, " \t"))) || !bytes.HasSuffix(got, []byte(after)) {
			t.Errorf("text was lost:\n%s", got)
		}
	})
}
