package certfile

import (
	"bytes"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"testing"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/cmd/internal/fileformat"
)

func testRoots(t *testing.T) (map[string]*x509.Certificate, RootChange) {
	roots := map[string]*x509.Certificate{}
	for _, name := range []string{"own", "partner", "revoked"} {
		roots[name] = pkitest.Root(t, name).Cert
	}
	return roots, RootChange{Add: []*x509.Certificate{roots["own"]}, Revoked: roots["revoked"].Equal}
}

func TestUpdatePEMTrustFile(t *testing.T) {
	roots, change := testRoots(t)
	const unreadable = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
	for in, want := range map[string]string{
		"":                             "$own",
		"# nothing yet":                "# nothing yet\n$own",
		"$own$partner":                 "$own$partner",
		"\ufeff$partner":               "\ufeff$partner$own",
		"# a\n$revoked# b\n$partner":   "# a\n# b\n$partner$own",
		"$revoked$own$revoked# \xe4\n": "$own# \xe4\n",
		unreadable:                     unreadable + "$own",
	} {
		for _, newline := range []string{"\n", "\r\n"} {
			if !strings.ContainsAny(in, "$\n") {
				newline = "\n" // the file has no line ending to follow
			}
			format := func(text string) string { return strings.ReplaceAll(expand(roots, text), "\n", newline) }
			if got, err := UpdateTrustFile([]byte(format(in)), fileformat.PEM, change); err != nil || string(got) != format(want) {
				t.Errorf("%q with %q: got %q, %v", in, newline, got, err)
			}
		}
	}
	trusted := strings.ReplaceAll(expand(roots, "$revoked"), "CERTIFICATE", "TRUSTED CERTIFICATE")
	if got, err := UpdateTrustFile([]byte(trusted), fileformat.PEM, change); err != nil || string(got) != expand(roots, "$own") {
		t.Errorf("a TRUSTED CERTIFICATE: got %q, %v", got, err)
	}

	partner := expand(roots, "$partner")
	for name, text := range map[string]string{
		"cut off":      partner[:100],
		"UTF-16":       "\xfe\xff" + string(encodeUTF16(partner)),
		"base64 alone": strings.Split(partner, "-----")[2],
		"JSON":         `{"pem": "` + strings.ReplaceAll(partner, "\n", `\n`) + `"}`,
		"DER":          string(roots["partner"].Raw),
	} {
		if got, err := UpdateTrustFile([]byte(text), fileformat.PEM, change); err == nil {
			t.Errorf("%s: got %q, want an error", name, got)
		}
	}
}

func TestUpdateDERTrustFile(t *testing.T) {
	roots, change := testRoots(t)
	for _, in := range [][]byte{nil, roots["own"].Raw, roots["revoked"].Raw} {
		if got, err := UpdateTrustFile(in, fileformat.DER, change); err != nil || !bytes.Equal(got, roots["own"].Raw) {
			t.Errorf("the file does not have the root: %v", err)
		}
	}
	if _, err := UpdateTrustFile(roots["partner"].Raw, fileformat.DER, change); err == nil {
		t.Error("another root was replaced")
	}
}

func TestUpdatePKCS12TrustFile(t *testing.T) {
	roots, change := testRoots(t)
	change.Password = "given"
	before := []*x509.Certificate{roots["revoked"], roots["partner"]}
	for password, encoder := range map[string]*pkcs12.Encoder{"": pkcs12.Passwordless, "changeit": pkcs12.LegacyRC2, "given": pkcs12.Modern2023} {
		edited := must(UpdateTrustFile(must(encoder.EncodeTrustStore(before, password)), fileformat.PKCS12, change))
		got, err := pkcs12.DecodeTrustStore(edited, password)
		if err != nil || !slices.EqualFunc(got, []*x509.Certificate{roots["partner"], roots["own"]}, (*x509.Certificate).Equal) {
			t.Errorf("password %q: got %d roots, %v", password, len(got), err)
		}
		if again := must(UpdateTrustFile(edited, fileformat.PKCS12, change)); !bytes.Equal(again, edited) {
			t.Errorf("password %q: the second update changed the file", password)
		}
	}
	for want, file := range map[error][]byte{
		ErrPassword: must(pkcs12.Modern2023.EncodeTrustStore(before, "other")),
		ErrHasKey:   must(pkcs12.Modern2023.Encode(pkitest.Key(t), roots["partner"], nil, "given")),
	} {
		if _, err := UpdateTrustFile(file, fileformat.PKCS12, change); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

// The script java-truststore.sh has keytool read the result.
func TestUpdateJKSTrustFile(t *testing.T) {
	roots, change := testRoots(t)
	store := func(body, password string) []byte { return append([]byte(body), jksDigest([]byte(body), password)...) }
	const header = "\xfe\xed\xfe\xed\x00\x00\x00\x02"
	fill := RootChange{Add: []*x509.Certificate{roots["revoked"], roots["partner"]}, Revoked: roots["own"].Equal}
	before := must(UpdateTrustFile(store(header+"\x00\x00\x00\x00", "changeit"), fileformat.JKS, fill))
	after := must(UpdateTrustFile(before, fileformat.JKS, change))
	for name, want := range map[string]bool{"own": true, "partner": true, "revoked": false} {
		if got := bytes.Contains(after, roots[name].Raw); got != want {
			t.Errorf("has the root %s: got %t, want %t", name, got, want)
		}
	}
	for want, file := range map[error][]byte{
		ErrPassword:   store(header+"\x00\x00\x00\x00", "other"),
		ErrHasKey:     store(header+"\x00\x00\x00\x01\x00\x00\x00\x01", "changeit"),
		errDamagedJKS: before[:len(before)/2],
	} {
		if _, err := UpdateTrustFile(file, fileformat.JKS, change); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
