package kit

import (
	"crypto/x509"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func forPay(t *x509.Certificate) { t.PermittedDNSDomains = []string{"pay.example.com"} }

const widened = "permitted DNS names: pay.example.com -> example.com"

func TestReviewShowsChanges(t *testing.T) {
	for _, test := range []struct {
		name   string
		modify func(*testCluster)
		want   []string
	}{
		{"renewal", func(*testCluster) {}, nil},
		{"wider", func(c *testCluster) { c.setCSR(c.keys["tls"], func(*x509.Certificate) {}) }, []string{widened}},
		{"wider, and expires sooner", func(c *testCluster) {
			c.setCSR(c.keys["tls"], func(*x509.Certificate) {})
			c.CAs[0].Validity = 10 * lifecycle.Day
		}, []string{widened}},
		{"subject", func(c *testCluster) {
			c.setCSR(c.keys["tls"], func(t *x509.Certificate) { forPay(t); t.Subject.CommonName = "shop" })
		}, []string{"subject: CN=tls -> CN=shop"}},
		{"subject with the kid", func(c *testCluster) {
			c.setCSR(c.keys["tls"], func(t *x509.Certificate) { forPay(t); t.Subject.CommonName += " " + lifecycle.ShortKID(c.CAs[0].KID) })
		}, nil},
		{"longer", func(c *testCluster) { c.CAs[0].Validity = 2000 * lifecycle.Day }, []string{"lifetime: 1000 days -> 2000 days"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			k := newKit()
			c := newCluster(k)
			c.setCSR(c.keys["tls"], forPay)
			if first := c.ceremony(t, k).plan.Certificates[0]; !first.New {
				t.Errorf("first review: %+v", first.Review)
			}
			test.modify(c)
			if got := c.ceremony(t, reopen(k)).plan.Certificates; len(got) != 1 || got[0].New || !slices.Equal(got[0].Changes, test.want) {
				t.Errorf("got %+v, want the changes %q", got, test.want)
			}
		})
	}
}

func TestOlderCertificateDoesNotHideAChange(t *testing.T) {
	k := newKit()
	c := newCluster(k)
	wide := c.ceremony(t, k).response.Certificates[0].DER
	c.setCSR(c.keys["tls"], forPay)
	c.ceremony(t, k)
	c.setCSR(c.keys["tls"], func(*x509.Certificate) {})
	c.CAs[0].Certificate = wide
	if got := c.ceremony(t, reopen(k)).plan.Certificates[0]; !slices.Equal(got.Changes, []string{widened}) {
		t.Errorf("review: %+v", got.Review)
	}
}

func TestCeremonyReportsLimitsThatARestoreLost(t *testing.T) {
	k := newKit()
	c := newCluster(k)
	wide := c.ceremony(t, k).response.Certificates[0].DER
	c.setCSR(c.keys["tls"], forPay)
	narrow := c.ceremony(t, k).response.Certificates[0].DER
	clear(c.CSRs)
	k.LastSigned = nil // as an older release wrote it
	for i, step := range []struct {
		certificate []byte
		want        string
	}{{wide, "may have been narrower"}, {narrow, ""}, {wide, widened}, {wide, widened}} {
		k, c.CAs[0].Certificate = reopen(k), step.certificate
		if o := c.ceremony(t, k); !o.warns(step.want) || step.want == "" && len(o.plan.Warnings) > 0 {
			t.Errorf("ceremony %d warns %q, want %q", i, o.plan.Warnings, step.want)
		}
	}
}

func TestReviewShowsAMissingCRLLink(t *testing.T) {
	k := newKit()
	c := newCluster(k)
	link := c.ceremony(t, k).plan.Certificates[0].CRLURLs[0]
	c.PublicURLs = nil
	if got, want := c.ceremony(t, k).plan.Certificates[0].Changes, []string{"CRL at: [" + link + "] -> []"}; !slices.Equal(got, want) {
		t.Errorf("changes: %q, want %q", got, want)
	}
}

func TestReviewShowsWhatIsUnlimited(t *testing.T) {
	k := newKit()
	c := newCluster(k)
	serverAuth := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	c.setCSR(c.keys["tls"], func(t *x509.Certificate) {
		t.PermittedURIDomains, t.ExtKeyUsage = []string{"pay.example.com"}, serverAuth
	})
	o := c.ceremony(t, k)
	if got, want := o.plan.Certificates[0].Unlimited, []string{"IP addresses", "email addresses"}; !slices.Equal(got, want) {
		t.Errorf("unlimited: %q, want %q", got, want)
	}
	if got := k.signedByRoot(o.response.Certificates[0].DER).ExtKeyUsage; !slices.Equal(got, serverAuth) {
		t.Errorf("the certificate has the purposes %v", got)
	}
}

func TestReviewShowsWhoElseHasTheKey(t *testing.T) {
	k := newKit()
	c := newCluster(k)
	if r := c.ceremony(t, k).plan.Certificates[0].Review; r.OtherEscrowKey || r.ExternalKey {
		t.Errorf("with the kit's escrow key: %+v", r)
	}
	c.CAs[0].EscrowKeySHA256, c.CAs[0].Provenance = sha256Hex(spkiOf(transportKey())), lifecycle.Imported
	o := c.ceremony(t, k)
	if r := o.plan.Certificates[0].Review; !r.OtherEscrowKey || !r.ExternalKey || !o.warns("whose holder can sign as this CA") {
		t.Errorf("with another escrow key: %+v", o.plan)
	}
}
