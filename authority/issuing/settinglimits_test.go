package issuing_test

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// newThreeLevels returns a cluster with the unlimited issuers root, mid and corp.
func newThreeLevels(t *testing.T, format uint64) *cluster {
	c := newClusterInFormat(t, format)
	c.createEdited("root", "", editPathLen(3))
	c.createEdited("mid", "root", editPathLen(2))
	c.createEdited("corp", "mid", editPathLen(1))
	return c
}

// narrow changes the settings of an issuer, and gives it no new certificate.
func (c *cluster) narrow(name string, edits ...termsEdit) state.Outcome {
	return c.log.Must(c.t, &command.SetIssuer{Issuer: lifecycle.KeyID(name), Terms: c.editedTerms(name, edits...)})
}

func (c *cluster) tryOrder(order issuing.Order) error {
	_, err := c.live().issuing.Issue(c.t.Context(), order)
	return err
}

// orderWithProfile sets a profile that allows every name, and returns an order for only a common name.
func (c *cluster) orderWithProfile(terms lifecycle.ProfileTerms, commonName string) issuing.Order {
	terms.CommonName = "request"
	terms.Names = []lifecycle.NameRule{{Requester: "*", DNS: []string{"*"}, IPs: []string{"0.0.0.0/0"}, Subject: []string{"CN=*"}}}
	pki.Complete("custom", &terms)
	c.log.Must(c.t, &command.SetProfile{Name: "custom", Terms: terms})
	order := c.orderFor("corp", "unused.test")
	order.Profile = "custom"
	order.CSR = must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: commonName}}, pkitest.Key(c.t)))
	return order
}

func TestNarrowerSettingsApplyAtOnce(t *testing.T) {
	limits := map[string]termsEdit{
		"permitted names": editDNS("corp.test"),
		"excluded names":  func(t *lifecycle.IssuerTerms) { t.Names.ExcludedDNS = []string{"other.test"} },
		"purposes":        editPurposes("clientAuth"),
	}
	for _, issuer := range []string{"root", "mid", "corp"} {
		for name, limit := range limits {
			t.Run(name+" of "+issuer, func(t *testing.T) {
				c := newThreeLevels(t, command.MaxFormat)
				first, before := c.orderFor("corp", "db.other.test"), c.editedTerms(issuer)
				earlier := must(c.live().issuing.Issue(t.Context(), first)) // the chain is cached from here on
				if o := c.narrow(issuer, limit); c.View().Fence(o.Index) == nil {
					t.Error("the change opened no fence")
				}
				refusal := "the settings of issuer " + issuer + " forbid it"
				wantError(t, c.tryOrder(c.orderFor("corp", "db.other.test")), refusal)
				wantError(t, c.tryOrder(first), refusal)
				c.checkLimits(earlier, "", "cannot be renewed")

				c.log.Must(t, &command.SetIssuer{Issuer: lifecycle.KeyID(issuer), Terms: before})
				c.issueFor("corp", "db.other.test")
			})
		}
	}
}

func TestWiderSettingsNeedNewCertificate(t *testing.T) {
	c := newCluster(t)
	c.createEdited("root", "")
	c.createEdited("corp", "root", editDNS("corp.test"))
	matchWarnings(t, c.setWarnings("corp", editDNS("web.corp.test")))
	matchWarnings(t, c.setWarnings("corp", editDNS("corp.test"))) // its certificate still allows that
	matchWarnings(t, c.setWarnings("corp", editDNS()), "wider limits of corp take effect with its next CA certificate", "widens corp")
	wantError(t, c.tryOrder(c.orderFor("corp", "db.other.test")), "not permitted")
}

func TestEarlierSettingsApplyFromTheRaise(t *testing.T) {
	c := newThreeLevels(t, command.Format9)
	if o := c.narrow("mid", editDNS("corp.test")); c.View().Fence(o.Index) != nil || c.View().Issuer("mid").LimitsIndex != 0 {
		t.Error("the outcome of format 9 has changed")
	}
	c.issueFor("corp", "db.other.test")
	c.log.Must(t, &command.RaiseFormat{Format: command.Format10})
	wantError(t, c.tryOrder(c.orderFor("corp", "db.other.test")), "settings of issuer mid")
	c.issueFor("corp", "web.corp.test")
}

func TestSettingsLimitCommonName(t *testing.T) {
	for _, name := range []string{"db.other.test", "*.other.test", "192.0.2.1"} {
		t.Run(name, func(t *testing.T) {
			c := newThreeLevels(t, command.MaxFormat)
			c.narrow("corp", editDNS("corp.test"), func(t *lifecycle.IssuerTerms) { t.Names.PermittedIPs = []string{"10.0.0.0/8"} })
			wantError(t, c.tryOrder(c.orderWithProfile(lifecycle.ProfileTerms{NamesOptional: true}, name)), "settings of issuer corp")
		})
	}
}

// The cluster never sees what an outside CA issues, so its certificate must have the limits.
func TestOutsideCAGetsLimitsOfSettings(t *testing.T) {
	c := newThreeLevels(t, command.MaxFormat)
	c.narrow("mid", editDNS("corp.test"), editPurposes("serverAuth"))
	issued := must(c.live().issuing.Issue(t.Context(), c.orderWithProfile(lifecycle.ProfileTerms{CA: &lifecycle.SubordinateCA{}}, "Mesh")))
	cert := must(x509.ParseCertificate(issued.DER))
	if !slices.Equal(cert.PermittedDNSDomains, []string{"corp.test"}) || !slices.Equal(cert.ExtKeyUsage, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}) {
		t.Errorf("the CA permits the names %q and the purposes %v", cert.PermittedDNSDomains, cert.ExtKeyUsage)
	}

	elsewhere := &lifecycle.SubordinateCA{Names: lifecycle.NameConstraints{PermittedDNS: []string{"other.test"}}}
	wantError(t, c.tryOrder(c.orderWithProfile(lifecycle.ProfileTerms{CA: elsewhere}, "Other")), "would permit the DNS names other.test")
	c.narrow("corp", editPathLen(0))
	wantError(t, c.tryOrder(c.orderWithProfile(lifecycle.ProfileTerms{CA: &lifecycle.SubordinateCA{}}, "Deep")), "path length 0")
}

func TestLimitsNarrowDuringRequest(t *testing.T) {
	for _, tc := range []struct {
		name, host  string
		afterRecord bool
		refused     bool
		stays       int // valid certificates for the host
	}{
		{"forbidden, before the record", "db.other.test", false, true, 0},
		{"forbidden, after the record", "db.other.test", true, true, 1},
		{"permitted, before the record", "web.corp.test", false, false, 1},
		{"permitted, after the record", "web.corp.test", true, false, 1},
	} {
		for mode, entries := range map[string]int{"": 1, ", strict": 2} {
			t.Run(tc.name+mode, func(t *testing.T) {
				c := newThreeLevels(t, command.MaxFormat)
				c.narrow("corp", func(t *lifecycle.IssuerTerms) { t.StrictIssuance = entries > 1 })
				proposed := 0
				c.live().wrapPropose = func(commit func() (state.Outcome, error)) (state.Outcome, error) {
					proposed++
					switch {
					case proposed != entries:
					case tc.afterRecord:
						defer c.narrow("mid", editDNS("corp.test"))
					default:
						c.narrow("mid", editDNS("corp.test"))
					}
					return commit()
				}
				if err := c.tryOrder(c.orderFor("corp", tc.host)); (authority.CodeOf(err) != "") != tc.refused || (err != nil) != tc.refused {
					t.Errorf("got error %v", err)
				}
				page := must(c.View().FindCertificates(state.CertQuery{Issuer: "corp", States: []lifecycle.CertState{lifecycle.CertIssued}, Limit: state.MaxCertPage}))
				valid := slices.DeleteFunc(page.Certificates, func(cert *lifecycle.Certificate) bool { return !slices.Contains(cert.DNS, tc.host) })
				if len(valid) != tc.stays {
					t.Errorf("the log has %d valid certificates, want %d", len(valid), tc.stays)
				}
			})
		}
	}
}
