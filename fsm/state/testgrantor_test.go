package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func (f *fixture) okAs(actor string, body command.Body) {
	f.Helper()
	if o := f.as(actor, body); !o.OK() {
		f.Fatal(o.Err())
	}
}

func (f *fixture) testsWith(key lifecycle.KeyID) bool {
	return f.l.View().TestIdentityFor(eu, key) != nil
}

func TestTestIdentityCoversOnlyItsKeys(t *testing.T) {
	f := withTestIdentity(t)
	f.ok(newKey("other", f.nodes...))
	both := probedAs("probe", "other")

	f.okAs("erin", &command.UpdateConsumer{Consumer: both})
	f.okAs("erin", f.enrollingAgain(both))
	if !f.testsWith(ci) || f.testsWith("other") || !f.testIdentity().AllowsToken("token-eu") {
		t.Fatalf("after a key was added, the identity is %+v", f.testIdentity())
	}

	f.okAs("erin", &command.UpdateConsumer{Consumer: both, NewTestIdentity: true})
	if got := f.testIdentity(); !f.testsWith(ci) || !f.testsWith("other") || got.AllowsToken("token-eu") || got.PublicKey != nil || got.Enrolment != nil {
		t.Fatalf("after it was set again, the identity is %+v", got)
	}

	f.okAs("erin", &command.UpdateConsumer{Consumer: probedAs("probe")})
	f.okAs("erin", &command.UpdateConsumer{Consumer: both})
	if f.testsWith("other") {
		t.Error("the identity covers a key that was removed and added again")
	}
}

func TestTestIdentityNeedsEveryGrantor(t *testing.T) {
	f := withTestIdentity(t)
	f.ok(signer("finn", "*"))
	f.okAs("finn", f.enrollingAgain(probedAs("probe")))
	for _, grantor := range []string{"erin", "finn"} {
		for keys, want := range map[string]bool{"other": false, "*": true} {
			change := signer(grantor, keys)
			change.Replace = true
			f.ok(change)
			if got := f.testsWith(ci); got != want {
				t.Errorf("with the role signer:%s for %s, the identity works: %t", keys, grantor, got)
			}
			change.Principal.Grants = signer(grantor, "*").Principal.Grants
			f.ok(change)
		}
	}

	f.ok(&command.RevokePrincipal{Name: "erin"})
	f.okAs("finn", f.enrollingAgain(probedAs("probe")))
	if f.testsWith(ci) {
		t.Error("a new enrolment token lets the credentials of a revoked grantor work again")
	}
	f.okAs("finn", &command.UpdateConsumer{Consumer: probedAs("probe"), NewTestIdentity: true})
	if !f.testsWith(ci) || f.testIdentity().AllowsToken("token-eu") {
		t.Errorf("after it was set again, the identity is %+v", f.testIdentity())
	}
}

func TestEarlierTestIdentityIsLimitedFromTheRaise(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format9).active(1)
	f.ok(newKey("other", f.nodes...))
	f.ok(signer("erin", string(ci)))
	f.ok(signer("finn", "*"))
	f.okAs("erin", f.registering(probedAs("probe")))
	extension := &command.UpdateConsumer{Consumer: probedAs("probe", "other")}
	if v := f.l.View(); v.MissingReferencePermission(v.Principal(ledgertest.Admin), extension) == "" {
		t.Error("before the raise, extending the identity needs no signer role")
	}
	f.okAs("finn", extension)
	if !f.testsWith("other") {
		t.Error("the outcome of format 9 has changed")
	}

	f.ok(&command.RaiseFormat{Format: command.Format10})
	if !f.testsWith(ci) || f.testsWith("other") {
		t.Errorf("the identity works for its first key: %t, and for the added key: %t", f.testsWith(ci), f.testsWith("other"))
	}
}
