package userinput

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"math/big"
	"net/netip"
	"testing"

	"filippo.io/mldsa"
	pqx509 "filippo.io/mldsa/x509"
)

// These tests have the same expectations with every Go version. The release gate runs them with the
// toolchain of the packages.

func selfSignedDER(t testing.TB, template *x509.Certificate) []byte {
	t.Helper()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template.SerialNumber = big.NewInt(1)
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

// certificateWithMappedAddresses is for ::ffff:192.0.2.1, and excludes ::ffff:0:0/96.
func certificateWithMappedAddresses(t testing.TB) []byte {
	t.Helper()
	const mapped = "00000000000000000000ffff"
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "CA"}, IsCA: true, BasicConstraintsValid: true}
	for arc, value := range []string{
		17: "3012" + "8710" + mapped + "c0000201",
		30: "3026a1243022" + "8720" + mapped + "00000000" + "ffffffffffffffffffffffff00000000",
	} {
		der, err := hex.DecodeString(value)
		if err != nil {
			t.Fatal(err)
		}
		if len(der) > 0 {
			template.ExtraExtensions = append(template.ExtraExtensions, pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, arc}, Value: der})
		}
	}
	return selfSignedDER(t, template)
}

func TestParseCertificateWithMappedAddresses(t *testing.T) {
	der := certificateWithMappedAddresses(t)
	for _, parse := range []func([]byte) (*x509.Certificate, error){ParseCertificate, parseWithMappedAddresses} {
		cert, err := parse(der)
		if err != nil {
			t.Fatal(err)
		}
		address, _ := netip.AddrFromSlice(cert.IPAddresses[0])
		excluded, _ := netip.AddrFromSlice(cert.ExcludedIPRanges[0].IP)
		if address.String() != "::ffff:192.0.2.1" || excluded.String() != "::ffff:0.0.0.0" {
			t.Errorf("got the address %v, and the excluded range at %v", address, excluded)
		}
		if err := cert.CheckSignatureFrom(cert); err != nil || !bytes.Equal(cert.Raw, certificateWithMappedAddresses(t)) {
			t.Errorf("the certificate has changed: its signature gives %v", err)
		}
	}
}

func FuzzParseCertificate(f *testing.F) {
	f.Add(certificateWithMappedAddresses(f))
	f.Fuzz(func(t *testing.T, der []byte) {
		before := bytes.Clone(der)
		cert, err := parseWithMappedAddresses(der)
		if !bytes.Equal(der, before) || (err == nil && !bytes.Equal(cert.Raw, before)) {
			t.Error("parsing has changed the certificate")
		}
	})
}

func TestParseCertificateRejectsAttributeThatIsNoString(t *testing.T) {
	uniqueIdentifier := pkix.AttributeTypeAndValue{Type: asn1.ObjectIdentifier{2, 5, 4, 45}, Value: asn1.BitString{Bytes: []byte{1}, BitLength: 8}}
	der := selfSignedDER(t, &x509.Certificate{Subject: pkix.Name{ExtraNames: []pkix.AttributeTypeAndValue{uniqueIdentifier}}})
	if _, err := ParseCertificate(der); err == nil {
		t.Error("the certificate was accepted")
	}
}

func TestParseCertificateDoesNotKnowMLDSA(t *testing.T) {
	key, err := mldsa.NewPrivateKey(mldsa.MLDSA44(), make([]byte, mldsa.PrivateKeySize))
	if err != nil {
		t.Fatal(err)
	}
	spki, err := pqx509.MarshalPKIXPublicKey(key.PublicKey())
	if err != nil {
		t.Fatal(err)
	}
	var fields struct {
		TBS       struct{ Version, Serial, Algorithm, Issuer, Validity, Subject, Key asn1.RawValue }
		Algorithm asn1.RawValue
		Signature asn1.RawValue
	}
	if _, err := asn1.Unmarshal(selfSignedDER(t, new(x509.Certificate)), &fields); err != nil {
		t.Fatal(err)
	}
	fields.Algorithm.FullBytes = []byte("\x30\x0b\x06\x09\x60\x86\x48\x01\x65\x03\x04\x03\x11") // id-ml-dsa-44
	fields.TBS.Algorithm = fields.Algorithm
	fields.TBS.Key.FullBytes = spki
	der, err := asn1.Marshal(fields)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	if cert.PublicKey != nil || cert.PublicKeyAlgorithm != x509.UnknownPublicKeyAlgorithm || cert.SignatureAlgorithm != x509.UnknownSignatureAlgorithm {
		t.Errorf("got a key of type %T and %v, signed with %v", cert.PublicKey, cert.PublicKeyAlgorithm, cert.SignatureAlgorithm)
	}
}

func TestFormatName(t *testing.T) {
	const want = "CN=Root,O=Corp,1.2.840.113549.1.9.1=#0c0b636140636f72702e746c64"
	email := pkix.AttributeTypeAndValue{Type: asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 1}, Value: "ca@corp.tld"}
	name := pkix.Name{CommonName: "Root", Organization: []string{"Corp"}, ExtraNames: []pkix.AttributeTypeAndValue{email}}
	cert, err := ParseCertificate(selfSignedDER(t, &x509.Certificate{Subject: name}))
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // formatting must not change the name
		if got := FormatName(cert.Subject); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if got := cert.Subject.Names[2].Value; got != "ca@corp.tld" {
		t.Errorf("the certificate now has the address %v", got)
	}
}
