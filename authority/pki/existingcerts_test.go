package pki_test

import (
	"crypto/x509"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
)

func collect(t *testing.T, ca *pkitest.CA, crl []byte, now time.Time, certs ...*x509.Certificate) (*pki.ExistingCertificates, error) {
	t.Helper()
	list, err := pki.ReadExistingCRL("crl", crl, ca.Cert, now)
	if err != nil {
		t.Fatal(err)
	}
	set := pki.NewExistingCertificates(ca.Cert, list, now)
	for _, cert := range certs {
		if err := set.Add("file", cert); err != nil {
			return nil, err
		}
	}
	return set, nil
}

func TestExistingBatchesSurviveExpiryAndReordering(t *testing.T) {
	root := pkitest.Root(t, "Root")
	ca, now := root.Issuing(t, "Old CA"), time.Now()
	stranger := root.Issue(t, "stranger.test", nil).Cert
	certs := []*x509.Certificate{root.Cert, ca.Cert, stranger}
	for i := range command.MaxImportBatchItems + 10 {
		certs = append(certs, ca.Issue(t, "a.test", func(c *x509.Certificate) { c.NotAfter = now.Add(time.Duration(i+1) * time.Minute) }).Cert)
	}
	batchesAt := func(at time.Time) ([][][]byte, int) {
		set, err := collect(t, ca, signCRL(t, ca, nil), at, append(certs, certs[5])...)
		if err != nil {
			t.Fatal(err)
		}
		if others := set.OtherCAs(); len(others) != 1 || !others[0].Cert.Equal(stranger) {
			t.Errorf("%d certificates of other CAs, want only stranger.test", len(others))
		}
		batches, omitted, err := set.Batches()
		if err != nil {
			t.Fatal(err)
		}
		return batches, omitted
	}
	first, omitted := batchesAt(now)
	if len(first) != 2 || len(first[1]) != 10 || omitted != 0 {
		t.Fatalf("%d batches, %d certificates omitted", len(first), omitted)
	}
	slices.Reverse(certs)
	if later, omitted := batchesAt(now.Add(time.Hour)); !reflect.DeepEqual(later, first[:1]) || omitted != 10 {
		t.Errorf("an hour later: %d batches, %d certificates omitted; want the first batch unchanged", len(later), omitted)
	}
}

func TestExistingCertificatesRejects(t *testing.T) {
	ca := pkitest.Root(t, "Old CA")
	leaf := func(point string) *x509.Certificate {
		return ca.Issue(t, "a.test", func(c *x509.Certificate) { c.SerialNumber, c.CRLDistributionPoints = big.NewInt(5), []string{point} }).Cert
	}
	partition := signCRL(t, ca, withExtension(28, []byte("\x30\x0e\xa0\x0c\xa0\x0a\x86\x08http://a")...))
	if _, err := collect(t, ca, partition, time.Now(), leaf("http://a")); err != nil {
		t.Errorf("a certificate of the CRL's partition: %v", err)
	}
	for want, c := range map[string]struct {
		crl   []byte
		certs []*x509.Certificate
	}{
		"covers only":            {partition, []*x509.Certificate{leaf("http://b")}},
		"not cover CA":           {signCRL(t, ca, withExtension(28, 0x30, 3, 0x81, 1, 0xff)), []*x509.Certificate{ca.Issuing(t, "Sub").Cert}},
		"different certificates": {signCRL(t, ca, nil), []*x509.Certificate{leaf("http://a"), leaf("http://b")}},
	} {
		if _, err := collect(t, ca, c.crl, time.Now(), c.certs...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
