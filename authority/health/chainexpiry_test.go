package health_test

import (
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// outsideChain certifies the external issuer "tls" with CAs whose keys stay the same.
type outsideChain struct {
	*world
	keys map[string]crypto.Signer // by common name
}

func newOutsideChain(w *world) *outsideChain {
	return &outsideChain{world: w, keys: map[string]crypto.Signer{}}
}

// certify imports a chain whose certificates expire after so many days, the root first. They are a
// year old.
func (o *outsideChain) certify(root string, days ...int) {
	var ders [][]byte
	var parent *x509.Certificate
	for i, left := range days {
		name := fmt.Sprint(root, i)
		if i == len(days)-1 {
			name = "tls"
		}
		if o.keys[name] == nil {
			o.keys[name] = pkitest.Key(o.t)
		}
		c := pkitest.Template(name, day)
		c.NotBefore = o.Clock().Now().Add(-365 * day)
		c.NotAfter = o.Clock().Now().Add(time.Duration(left) * day)
		c.IsCA = true
		c.BasicConstraintsValid = true
		c.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
		signer := cmp.Or(parent, c)
		der, err := x509.CreateCertificate(rand.Reader, c, signer, o.keys[name].Public(), o.keys[signer.Subject.CommonName])
		if err == nil {
			parent, err = x509.ParseCertificate(der)
		}
		if err != nil {
			o.t.Fatal(err)
		}
		ders = slices.Insert(ders, 0, der)
	}
	if o.View().Issuer("tls") == nil {
		externalIssuerWithKey(nil, parent.RawSubjectPublicKeyInfo)(o.world)
	}
	o.do(&command.BindCACert{Issuer: "tls", Version: 1, Node: o.nodes[0], Subject: "tls", DER: ders[0], Above: ders[1:]})
	o.pass(time.Minute)
}

func (o *outsideChain) ca() *lifecycle.CACert { return o.View().CACerts("tls")[0] }

// issue returns the row of a certificate that tls would issue now.
func (o *outsideChain) issue(ttl lifecycle.Milliseconds) *lifecycle.Certificate {
	now := o.Clock().At()
	return &lifecycle.Certificate{Issuer: "tls", IssuerKID: o.ca().KID, State: lifecycle.CertIssued, Index: o.View().Position().Index + 1,
		IssuedAt: now, NotBefore: now, NotAfter: min(now.Add(ttl), o.ca().NotAfter)}
}

func (o *outsideChain) validity() *health.Validity {
	return health.NewValidity(o.View(), o.Clock().At())
}

// expiryFindings counts the problems and the notices about the expiry of an issuer's chain.
func (w *world) expiryFindings(issuer string) (problems, notices int) {
	count := func(all []health.Finding) int {
		return len(slices.DeleteFunc(all, func(f health.Finding) bool { return f.Code != "chain_expiring" || f.Subject != issuer }))
	}
	return count(w.input().Findings()), count(w.input().Notices())
}

func TestExpiringChain(t *testing.T) {
	for name, c := range map[string]struct {
		prepare           func(*outsideChain)
		problems, notices int
	}{
		"healthy":                {func(o *outsideChain) { o.certify("a", 31, 31) }, 0, 0},
		"root":                   {func(o *outsideChain) { o.certify("a", 10, 1825) }, 1, 0},
		"intermediate":           {func(o *outsideChain) { o.certify("a", 3000, 10, 1825) }, 1, 0},
		"own certificate":        {func(o *outsideChain) { o.certify("a", 3000, 10) }, 1, 0},
		"all on one date":        {func(o *outsideChain) { o.certify("a", 10, 10, 10) }, 1, 0},
		"moved to another root":  {func(o *outsideChain) { o.certify("a", 10, 1825); o.certify("b", 3000, 1825) }, 0, 1},
		"former root is expired": {func(o *outsideChain) { o.certify("a", 10, 1825); o.certify("b", 3000, 1825); o.pass(11 * day) }, 0, 0},
		"deactivated": {func(o *outsideChain) {
			o.certify("a", 10, 1825)
			o.do(&command.DeactivateVersion{Key: "tls", Version: 1})
		}, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOutsideChain(newWorld(t))
			c.prepare(o)
			if problems, notices := o.expiryFindings("tls"); problems != c.problems || notices != c.notices {
				t.Errorf("%d problems and %d notices, want %d and %d: %+v", problems, notices, c.problems, c.notices, o.findings("chain_expiring"))
			}
			rows, _, err := report.CARenewals(o.View(), o.Clock().At(), func(lifecycle.KeyID) bool { return true })
			late := slices.ContainsFunc(rows, func(r report.Renewal) bool { return r.Name == "tls" && r.LateAt <= o.Clock().At() })
			if err != nil || late != (c.problems+c.notices > 0) {
				t.Errorf("the renewals disagree with status: %+v, %v", rows, err)
			}
		})
	}
}

func TestShortLivedIntermediateIsLateOnlyAfterItsRenewal(t *testing.T) {
	w := newWorld(t) // corp is valid for a day
	w.pass(13 * time.Hour)
	if problems, notices := w.expiryFindings("corp"); problems+notices != 0 {
		t.Errorf("while the cluster may still renew it: %+v", w.findings("chain_expiring"))
	}
	w.pass(4 * time.Hour)
	if problems, notices := w.expiryFindings("corp"); problems != 1 || notices != 0 {
		t.Errorf("after the missed renewal: %+v", w.findings("chain_expiring"))
	}
}

func TestRenewalWaitsForALongerChain(t *testing.T) {
	for name, days := range map[string][]int{"root": {10, 1825}, "intermediate": {3000, 10, 1825}, "own certificate": {3000, 10}} {
		t.Run(name, func(t *testing.T) {
			o := newOutsideChain(newWorld(t))
			o.certify("a", days...)
			cert, end := o.issue(30*lifecycle.Day), report.ChainEnd(o.View(), o.ca())
			if got := o.validity().End(cert); got != end || end > o.Clock().At().Add(10*lifecycle.Day) {
				t.Fatalf("the certificate ends at %s, and its chain at %s", got, end)
			}
			// follow acts like a client for three days, and counts the certificates that it obtains.
			follow := func() (issued int) {
				for range 12 {
					now, v := o.Clock().At(), o.validity()
					w, early := v.EarlyRenewal(cert)
					due := now >= lifecycle.RenewAfter(cert.NotBefore, v.End(cert)) || (early && now >= w.From)
					if due && v.RenewalObstacle(cert) == "" {
						cert = o.issue(30 * lifecycle.Day)
						issued++
					}
					o.pass(6 * time.Hour)
				}
				return issued
			}
			if n := follow() + follow(); n != 0 {
				t.Errorf("%d renewals with the same chain", n)
			}
			o.certify("b", 3, 3)
			if n := follow(); n != 0 {
				t.Errorf("%d renewals with a shorter chain", n)
			}
			o.certify("c", 3000, 1825)
			if n := follow(); n != 1 || o.validity().End(cert) <= end {
				t.Errorf("%d renewals with a longer chain, and the last one ends at %s", n, o.validity().End(cert))
			}
		})
	}
}

func TestLongerChainIsUsedAtOnceOnlyNearTheEnd(t *testing.T) {
	for days, atOnce := range map[int]bool{10: true, 200: false} {
		o := newOutsideChain(newWorld(t))
		o.certify("a", days, 1825)
		cert := o.issue(300 * lifecycle.Day)
		o.pass(time.Hour)
		o.certify("b", 3000, 1825)
		w, early := o.validity().EarlyRenewal(cert)
		if !early || (w.From <= o.Clock().At()) != atOnce || w.To >= o.validity().End(cert) {
			t.Errorf("%d days before the end: %+v, %t", days, w, early)
		}
	}
}

func TestReSignedRootLiftsTheDeadline(t *testing.T) {
	o := newOutsideChain(newWorld(t))
	o.certify("a", 10, 1825)
	cert := o.issue(30 * lifecycle.Day)
	if d := health.NewPermanentValidity(o.View(), o.Clock().At()).Deadline(cert); d != nil {
		t.Errorf("the deadline is permanent: %s", d)
	}
	o.pass(time.Hour)
	o.certify("a", 3000, 1825)
	if d, why := o.validity().Deadline(cert), o.validity().RenewalObstacle(cert); d != nil || why != "" {
		t.Errorf("deadline %v, obstacle %q", d, why)
	}
}

func TestCertificateIsLateOnlyNearTheEndOfItsChain(t *testing.T) {
	o := newOutsideChain(newWorld(t))
	o.certify("a", 100, 1825)
	cert := o.issue(300 * lifecycle.Day)
	cert.Profile = "server"
	for _, want := range []bool{false, true} { // after 40 and 80 days
		o.pass(40 * day)
		if r, err := o.validity().RenewalOf(cert); err != nil || r.Late != want {
			t.Errorf("at %s: %+v, %v; want late: %t", o.Clock().At(), r, err, want)
		}
	}
}

func TestOutsideRootHintNamesTheIssuer(t *testing.T) {
	w := newWorld(t)
	newOutsideChain(w).certify("a", 10, 1825)
	hasHint := func(f health.Finding) bool {
		return strings.Contains(f.Hint, "followed by the new root: chancery issuer import tls --file FILE")
	}
	if found := w.findings("chain_expiring"); !slices.ContainsFunc(found, hasHint) {
		t.Errorf("no finding says how to import the re-signed root: %+v", found)
	}
}
