package issuing

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TestInstanceCertificates: keys that name an issuer get their certificates by themselves,
// and another one when half of its life is over.
func TestInstanceCertificates(t *testing.T) {
	f := build(t)
	f.keep()
	self := f.ledger.NodeID()
	dependents := func() (n uint64) {
		v := f.ledger.View()
		for _, d := range report.Dependents(v, v.Key("corp"), v.Clock()) {
			n += d.Count
		}
		return n
	}
	restricted := pki.Builtin("code").Terms
	restricted.Names = []lifecycle.NameRule{{Requester: "ci"}} // must not affect the cluster's own certificates
	f.ledger.Must(t, &command.SetProfile{Name: "code", Terms: restricted})
	before := dependents()
	for name, purpose := range map[lifecycle.KeyID]lifecycle.Purpose{"tsa": lifecycle.ForTimestamp, "release": lifecycle.ForCode} {
		f.ledger.Must(t, &command.CreateKey{Name: name, Purpose: purpose, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r", Issuer: "corp",
			Policy: lifecycle.DefaultPolicy(purpose, lifecycle.ES256), Instances: []command.Intent{{Node: self, CKAID: ledgertest.CKAID(string(name) + "1")}}})
		f.bind(name, 1)
		f.ledger.Must(t, &command.PublishVersion{Key: name, Version: 1})
	}
	f.keep()
	if n := dependents() - before; n != 2 {
		t.Errorf("the report about the issuer's dependents counts %d of the 2 certificates", n)
	}
	v := f.ledger.View()
	for name, usage := range map[lifecycle.KeyID]x509.ExtKeyUsage{"tsa": x509.ExtKeyUsageTimeStamping, "release": x509.ExtKeyUsageCodeSigning} {
		i := v.Instance(name, 1, self)
		f.ledger.Must(t, &command.ActivateVersion{Key: name, Version: 1})
		is, err := Find(v, i.Certificate.Serial)
		if err != nil {
			t.Fatal(err)
		}
		cert, err := x509.ParseCertificate(i.Certificate.DER)
		if err != nil {
			t.Fatal(err)
		}
		inter, roots := x509.NewCertPool(), x509.NewCertPool()
		for n, row := range is.Chain {
			ca, err := x509.ParseCertificate(row.DER)
			if err != nil {
				t.Fatal(err)
			}
			if n == len(is.Chain)-1 {
				roots.AddCert(ca)
			} else {
				inter.AddCert(ca)
			}
		}
		if _, err := cert.Verify(x509.VerifyOptions{Roots: roots, Intermediates: inter, CurrentTime: f.ledger.Clock().Now(), KeyUsages: []x509.ExtKeyUsage{usage}}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		critical := slices.ContainsFunc(cert.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(asn1.ObjectIdentifier{2, 5, 29, 37}) && e.Critical })
		if critical != (name == "tsa") || len(cert.ExtKeyUsage) != 1 || len(cert.DNSNames) > 0 {
			t.Errorf("%s: usages %v, critical: %t, names %v", name, cert.ExtKeyUsage, critical, cert.DNSNames)
		}
	}
	first := v.Instance("release", 1, self).Certificate.Serial
	f.ledger.Pass(t, 46*24*time.Hour) // of 90 days
	f.keep()
	if f.ledger.View().Instance("release", 1, self).Certificate.Serial == first {
		t.Error("the certificate was not renewed")
	}
	f.ledger.Must(t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: f.ledger.View().Instance("release", 1, self).Certificate.Serial, Reason: lifecycle.Superseded}}})
	f.keep()
	if f.ledger.View().Instance("release", 1, self).Certificate.Revocation == nil {
		t.Error("a revoked certificate was replaced")
	}
}
