package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/crypto/cryptobyte"
	cbasn1 "golang.org/x/crypto/cryptobyte/asn1"
)

// windowsRequest is a request as certreq makes it: the extensions stand in Microsoft's
// attribute, behind one that names the version of Windows.
func windowsRequest(t *testing.T, cn string, san pkix.Extension) []byte {
	t.Helper()
	key := keyOf(t, KeyP256)
	subject, err := asn1.Marshal(pkix.Name{CommonName: cn}.ToRDNSequence())
	if err != nil {
		t.Fatal(err)
	}
	spki, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	attribute := func(b *cryptobyte.Builder, kind asn1.ObjectIdentifier, value func(*cryptobyte.Builder)) {
		b.AddASN1(cbasn1.SEQUENCE, func(b *cryptobyte.Builder) {
			b.AddASN1ObjectIdentifier(kind)
			b.AddASN1(cbasn1.SET, value)
		})
	}
	info, err := cryptobyteBytes(func(b *cryptobyte.Builder) {
		b.AddASN1(cbasn1.SEQUENCE, func(b *cryptobyte.Builder) {
			b.AddASN1Int64(0)
			b.AddBytes(subject)
			b.AddBytes(spki)
			b.AddASN1(cbasn1.Tag(0).ContextSpecific().Constructed(), func(b *cryptobyte.Builder) {
				attribute(b, asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 311, 13, 2, 3}, func(b *cryptobyte.Builder) {
					b.AddASN1(cbasn1.IA5String, func(b *cryptobyte.Builder) { b.AddBytes([]byte("10.0.17763.2")) })
				})
				attribute(b, oidMicrosoftExtensions, func(b *cryptobyte.Builder) {
					b.AddASN1(cbasn1.SEQUENCE, func(b *cryptobyte.Builder) { b.MarshalASN1(san) })
				})
			})
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(info)
	signature, err := key.Sign(rand.Reader, sum[:], crypto.SHA256)
	if err != nil {
		t.Fatal(err)
	}
	der, err := cryptobyteBytes(func(b *cryptobyte.Builder) {
		b.AddASN1(cbasn1.SEQUENCE, func(b *cryptobyte.Builder) {
			b.AddBytes(info)
			b.AddASN1(cbasn1.SEQUENCE, func(b *cryptobyte.Builder) {
				b.AddASN1ObjectIdentifier(asn1.ObjectIdentifier{1, 2, 840, 10045, 4, 3, 2})
			})
			b.AddASN1BitString(signature)
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	return der
}

// TestRequestsAsToolsMakeThem: each gives the names that its maker meant, or says what to do.
func TestRequestsAsToolsMakeThem(t *testing.T) {
	ca, key := newRoot(t, "ES256").issuing(t, "ES256", nil), keyOf(t, KeyP256)
	for name, c := range map[string]struct {
		csr  []byte
		want string // names, or a part of the refusal
	}{
		"Microsoft's attribute":     {windowsRequest(t, "iis.corp.test", sanOf(t, general{asDNS, "iis.corp.test"}, general{asDNS, "www.corp.test"})), "[iis.corp.test www.corp.test] [] [] []"},
		"a common name alone":       {csr(t, key, "web.corp.test", Names{}), "[web.corp.test] [] [] []"},
		"an address alone":          {csr(t, key, "10.0.0.5", Names{}), "[] [10.0.0.5] [] []"},
		"an underscore":             {csr(t, key, "kafka_1.corp.test", Names{}), "nor an IP address: it has an underscore"},
		"a common name of a person": {csr(t, key, "Jane Doe", Names{}), `"Jane Doe" is neither a host name nor an IP address: give --dns`},
		"an address named twice":    {csr(t, key, "web.corp.test", Names{DNS: []string{"web.corp.test", "10.0.0.5"}, IPs: []string{"10.0.0.5"}}), "[web.corp.test] [10.0.0.5] [] []"},
		"an address as DNS name":    {csr(t, key, "web.corp.test", Names{DNS: []string{"10.0.0.5"}}), "ask for it as an IP address (--ip)"},
	} {
		r, err := ParseCSR(c.csr)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		d, err := ca.Draft(Order{Request: r, Requester: operator, Profile: Builtin("server"), Serial: serial(t), Now: now})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(d.Names.DNS, d.Names.IPs, d.Names.URIs, d.Names.Emails)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

// TestNamesBesideTheRequest: whoever names the names is not held up by those in it.
func TestNamesBesideTheRequest(t *testing.T) {
	odd := windowsRequest(t, "", sanOf(t, general{0x20, "\x06\x03\x2a\x03\x04\xa0\x00"})) // otherName, as in certificates of users
	if _, err := ParseCSR(odd); err == nil || !strings.Contains(err.Error(), "--only-names") {
		t.Errorf("a name that cannot be taken: %v", err)
	}
	if r, err := ParseCSRKey(odd); err != nil || !r.Names.Empty() || r.KeyType != KeyP256 {
		t.Errorf("without its names: %+v, %v", r, err)
	}
}
