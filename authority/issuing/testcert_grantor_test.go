package issuing

import (
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func (f *fleet) setOwnerRoles(roles ...lifecycle.Role) {
	f.t.Helper()
	owner := command.PrincipalRecord{Name: "owner", Kind: lifecycle.Service}
	for _, role := range roles {
		owner.Grants = append(owner.Grants, lifecycle.Grant{Role: role, Keys: "*"})
	}
	f.ledger.Must(f.t, &command.AddPrincipal{Principal: owner, Replace: true})
}

func (f *fleet) changeProfile(name string, change func(*lifecycle.ProfileTerms)) {
	f.t.Helper()
	terms := pki.Builtin(name).Terms
	change(&terms)
	f.ledger.Must(f.t, &command.SetProfile{Name: name, Terms: terms})
}

func (f *fleet) validTests() (n int) {
	for _, c := range f.series(f.kid()).Certificates {
		if f.certificate(c.Serial).State == lifecycle.CertIssued {
			n++
		}
	}
	return n
}

func TestSuspendedIdentityHasNoValidCertificates(t *testing.T) {
	client := func(change func(*lifecycle.ProfileTerms)) func(*fleet) {
		return func(f *fleet) { f.changeProfile("client", change) }
	}
	forOthers := func(terms *lifecycle.ProfileTerms) { terms.Names = []lifecycle.NameRule{{Requester: "web-01"}} }
	for name, c := range map[string]struct {
		ssh    bool
		change func(*fleet)
	}{
		"no signer":        {change: func(f *fleet) { f.setOwnerRoles(lifecycle.Operator) }},
		"another rule":     {change: func(f *fleet) { f.setOwnerRoles(lifecycle.Signer) }},
		"names":            {change: client(forOthers)},
		"key type":         {change: client(func(terms *lifecycle.ProfileTerms) { terms.Keys = []string{pki.KeyP384} })},
		"max_validity":     {change: client(func(terms *lifecycle.ProfileTerms) { terms.MaxValidity = lifecycle.Day })},
		"max_key_lifetime": {change: client(func(terms *lifecycle.ProfileTerms) { terms.MaxKeyLifetime = 365 * lifecycle.Day })},
		"SSH, no signer":   {ssh: true, change: func(f *fleet) { f.setOwnerRoles(lifecycle.Operator) }},
		"SSH, logins":      {ssh: true, change: func(f *fleet) { f.changeProfile(lifecycle.ProfileSSHLogin, forOthers) }},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, 0)
			if c.ssh {
				f.key = "people"
				f.sshKey(f.key, lifecycle.ES256)
			}
			allow := func() {
				f.setOwnerRoles(lifecycle.Operator, lifecycle.Signer)
				f.changeProfile("client", func(*lifecycle.ProfileTerms) {})
				f.changeProfile(lifecycle.ProfileSSHLogin, func(*lifecycle.ProfileTerms) {})
			}
			allow()
			f.register("app", marshalPublic(t, newKey(t)))
			f.start()
			valid := f.validTests()

			c.change(f)
			f.settle()
			if got := f.validTests(); got != 0 {
				t.Errorf("%d test certificates are valid", got)
			}
			if got, want := f.certificateWithdrawals(), len(f.series(f.kid()).Certificates); got != want {
				t.Errorf("%d withdrawal records for %d certificates", got, want)
			}
			if why := f.whyNoTest(f.kid(), 1); !strings.Contains(why, "consumer register app --again --probe-as probe") {
				t.Errorf("the explanation is %q", why)
			}

			allow()
			f.settle()
			if got := f.validTests(); got != valid {
				t.Errorf("after the change was undone, %d test certificates are valid, want %d", got, valid)
			}
		})
	}
}

func TestTestCertificatesKeepToTheGrantorsLifetime(t *testing.T) {
	f := newFleet(t, 0)
	f.setOwnerRoles(lifecycle.Operator, lifecycle.Signer)
	f.register("app", nil)
	f.start()
	longest := pki.Builtin("client").Terms.MaxValidity
	for day := range 20 {
		for _, c := range f.series(f.kid()).Certificates {
			if c.NotAfter > c.Serial.At().Add(longest) {
				t.Fatalf("on day %d, %+v is valid for more than %s", day, c, longest)
			}
		}
		if got := f.pass(24*time.Hour, 24*time.Hour); got != 1 {
			t.Fatalf("day %d had %d tests", day, got)
		}
	}
}
