package lifecycle

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"math/big"
	"slices"
	"testing"
)

type selfSignedCert struct {
	alg       Algorithm
	der, spki []byte
}

func selfSignedCerts(t testing.TB) (certs []selfSignedCert) {
	t.Helper()
	generated := func(key crypto.Signer, err error) crypto.Signer {
		if err != nil {
			t.Fatal(err)
		}
		return key
	}
	rsaKey := generated(rsa.GenerateKey(rand.Reader, 2048))
	for _, c := range []struct {
		alg    Algorithm
		key    crypto.Signer
		scheme x509.SignatureAlgorithm
	}{
		{ES256, generated(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), x509.ECDSAWithSHA256},
		{ES384, generated(ecdsa.GenerateKey(elliptic.P384(), rand.Reader)), x509.ECDSAWithSHA384},
		{EdDSA, ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), x509.PureEd25519},
		{RS256, rsaKey, x509.SHA256WithRSA},
		{PS256, rsaKey, x509.SHA256WithRSAPSS},
	} {
		template := &x509.Certificate{SerialNumber: big.NewInt(1), SignatureAlgorithm: c.scheme}
		der, err := x509.CreateCertificate(rand.Reader, template, template, c.key.Public(), c.key)
		if err != nil {
			t.Fatal(err)
		}
		spki, err := x509.MarshalPKIXPublicKey(c.key.Public())
		if err != nil {
			t.Fatal(err)
		}
		certs = append(certs, selfSignedCert{c.alg, der, spki})
	}
	return certs
}

func TestCertificateSignedBy(t *testing.T) {
	certs := selfSignedCerts(t)
	for _, alg := range Algorithms {
		covered := slices.ContainsFunc(certs, func(c selfSignedCert) bool { return c.alg == alg })
		if allowed := ForCertificate.CheckAlgorithm(alg) == nil; covered != allowed {
			t.Fatalf("%s: covered = %t, but allowed for issuers = %t", alg, covered, allowed)
		}
	}
	for _, c := range certs {
		for _, issuer := range certs {
			if got := CertificateSignedBy(c.der, issuer.alg, issuer.spki); got != (c.alg == issuer.alg) {
				t.Errorf("%s certificate, %s key: got %t", c.alg, issuer.alg, got)
			}
		}
		for _, at := range []int{14, len(c.der) - 1} { // in the TBSCertificate and in the signature
			changed := slices.Clone(c.der)
			changed[at] ^= 1
			if CertificateSignedBy(changed, c.alg, c.spki) {
				t.Errorf("%s: a change of byte %d is accepted", c.alg, at)
			}
		}
	}
}

func FuzzCertificateSignedBy(f *testing.F) {
	for _, c := range selfSignedCerts(f) {
		f.Add(c.der, string(c.alg), c.spki)
	}
	f.Fuzz(func(t *testing.T, der []byte, alg string, spki []byte) {
		if CertificateSignedBy(der, Algorithm(alg), spki) && CertificateSignedBy(append(slices.Clip(der), 0), Algorithm(alg), spki) {
			t.Error("trailing data is accepted")
		}
	})
}
