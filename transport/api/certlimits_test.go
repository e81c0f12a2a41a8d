package api

import (
	"crypto/rand"
	"crypto/x509"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestShowCertificateBelowNarrowedRoot(t *testing.T) {
	c := newPKICluster(t)
	inside, outside := c.pki.Issue(1, "web.corp.test"), c.pki.Issue(1, "db.other.test")
	root, template := c.pki.Root, *c.pki.Root.Cert
	template.PermittedDNSDomains, template.NotAfter = []string{"corp.test"}, template.NotAfter.AddDate(1, 0, 0)
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, root.Key.Public(), root.Key)
	if err != nil {
		t.Fatal(err)
	}
	c.ledger.Must(t, &command.BindCACert{Issuer: pkitest.RootName, Version: 1, Node: c.pki.Nodes[0], DER: der, Subject: template.Subject.CommonName})

	for leaf, want := range map[*pkitest.Leaf]string{inside: wire.Good, outside: wire.Unverifiable} {
		shown := get[wire.Certificate](t, c.ask("admin", "GET", wire.Path(wire.PathCertificate, leaf.Serial().String()), nil))
		if shown.Status != want {
			t.Errorf("%s is %s with the deadline %+v, want %s", leaf.Cert.DNSNames, shown.Status, shown.Deadline, want)
		}
		if d := shown.Deadline; d != nil && (d.Cause != "ca_limits" || !strings.Contains(d.Detail, "permit only corp.test")) {
			t.Errorf("deadline = %+v", d)
		}
		if at := c.renewal(leaf).RenewEarlyAt; at != 0 {
			t.Errorf("%s is renewed early, which would not help", leaf.Cert.DNSNames)
		}
	}
}

func TestFiltersBelowAHeldCA(t *testing.T) {
	c := newPKICluster(t)
	c.pki.Issue(0, "good.test")
	c.pki.Issue(1, "held.test")
	c.pki.Revoke(lifecycle.Serial(c.pki.Corp[1].Cert.SerialNumber.Bytes()), lifecycle.CertificateHold)
	list := func(state string, headers ...string) string {
		var found []string
		for _, cert := range get[wire.List[wire.Certificate]](t, c.ask("admin", "GET", wire.PathCertificates+"?subject=*.test&state="+state, nil, headers...)).Items {
			found = append(found, cert.SAN.DNS[0]+" "+cert.Status)
		}
		return strings.Join(found, ", ")
	}
	for state, want := range map[string]string{
		wire.Good:                 "good.test good",
		wire.Unverifiable:         "held.test unverifiable",
		wire.CertificateUnrevoked: "good.test good, held.test unverifiable",
	} {
		if got := list(state, "User-Agent", "curl/8"); got != want {
			t.Errorf("state=%s lists %q, want %q", state, got, want)
		}
	}
	if got := list(wire.Good, wire.HeaderFormat, "10"); got != "good.test good" {
		t.Errorf("the SDK gets %q", got)
	}
	if got := list(wire.Good); got != "good.test good, held.test good" {
		t.Errorf("an older SDK gets %q, so its revocation would miss a certificate", got)
	}
}
