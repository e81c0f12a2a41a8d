package lifecycle

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"testing"
)

func TestRevocationURLsOf(t *testing.T) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	unordered := []string{"http://b.test/", "http://a.test/"}
	for want, template := range map[RevocationURLs]*x509.Certificate{
		{}:                                      {IssuingCertificateURL: unordered},
		{CRL: "http://a.test/ http://b.test/"}:  {CRLDistributionPoints: unordered},
		{OCSP: "http://a.test/ http://b.test/"}: {OCSPServer: unordered, IssuingCertificateURL: []string{"http://c.test/"}},
		{CRL: "http://b.test/", OCSP: "http://b.test/ocsp"}:                {CRLDistributionPoints: unordered, OCSPServer: []string{"http://b.test/ocsp"}},
		{CRL: "http://a.test/ http://b.test/", OCSP: "http://a.test/ocsp"}: {CRLDistributionPoints: unordered, OCSPServer: []string{"http://a.test/ocsp"}},
		{NoRevAvail: true}: {ExtraExtensions: []pkix.Extension{{Id: []int{2, 5, 29, 56}, Value: []byte{5, 0}}}},
	} {
		der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
		if err != nil {
			t.Fatal(err)
		}
		if got := RevocationURLsOf(der); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
