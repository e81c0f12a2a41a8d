package state_test

import (
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func consumerRules(t testing.TB, rules ...string) *command.AddPrincipal {
	c := job(t, eu, rules...)
	c.Principal.Grants[0].Role = lifecycle.ConsumerRole
	return replace(c)
}

func TestConsumerJWTRules(t *testing.T) {
	f := consumers(t)
	f.no(state.IDPNotFound, consumerRules(t, "github sub=api"))
	f.ok(github(idpKey("k1")))
	f.ok(job(t, "ci-a", "github sub=job"))
	f.no(state.Invalid, consumerRules(t, "github sub=job"))
	f.no(state.Invalid, consumerRules(t, "github env=prod"))
	for _, edit := range []func(*command.PrincipalRecord){
		func(p *command.PrincipalRecord) { p.Grants[0].Role = lifecycle.Signer },
		func(p *command.PrincipalRecord) { p.Grants[0].Keys = "*" },
		func(p *command.PrincipalRecord) { p.Kind = lifecycle.Person },
		func(p *command.PrincipalRecord) { p.Certs = []string{fmt.Sprintf("%064d", 7)} },
		func(p *command.PrincipalRecord) { p.SSOOnly = true },
	} {
		c := consumerRules(t, "github sub=api")
		edit(&c.Principal)
		f.no(state.IllegalTransition, c)
	}
	f.ok(consumerRules(t, "github sub=api", "github sub=old"))

	f.no(state.Invalid, job(t, "ci-b", "github env=prod"))
	f.no(state.Invalid, replace(job(t, "ci-a", "github sub=job", "github sub=api")))
	f.ok(job(t, "ci-b", "github sub=job")) // the rules of other principals may overlap each other
	if !f.opensFence(consumerRules(t, "github sub=api")) {
		t.Error("removing a rule opened no fence")
	}
	f.ok(&command.RetireConsumer{Name: eu})
	if found := f.l.View().Identified("github", claims("sub", "api")); len(found) > 0 {
		t.Errorf("a retired consumer's rule matches %v", found)
	}
	f.ok(job(t, "ci-c", "github sub=api"))
}

func TestConsumerWithJWTRuleHasFewerKeys(t *testing.T) {
	f := consumers(t)
	f.ok(github(idpKey("k1")))
	f.ok(consumerRules(t, "github sub=api"))
	keys := []lifecycle.KeyID{ci}
	for n := range command.MaxGrants {
		key := lifecycle.KeyID(fmt.Sprintf("key-%02d", n))
		f.ok(newKey(key, f.nodes...))
		keys = append(keys, key)
	}
	f.no(state.LimitReached, &command.UpdateConsumer{Consumer: verifier(eu, lifecycle.Required, 2, keys...)})
	f.ok(&command.UpdateConsumer{Consumer: verifier(eu, lifecycle.Required, 2, keys[1:]...)})
	if found := f.l.View().Identified("github", claims("sub", "api")); len(found) != 1 {
		t.Errorf("after a change of keys, the rule matches %v", found)
	}
}

func TestNewConsumerJWTRuleNeedsApproval(t *testing.T) {
	f := governed(t)
	f.okApproved(f.registering(verifier(eu, lifecycle.Required, 1, ci)))
	f.okApproved(github(idpKey("k1")))
	f.no(state.ApprovalRequired, consumerRules(t, "github sub=api"))
}

func TestConsumerJWTRuleNeedsFormat8(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format7).active(1)
	f.ok(f.registering(verifier(eu, lifecycle.Required, 1, ci)))
	f.ok(github(idpKey("k1")))
	if o := f.l.Do(t, consumerRules(t, "github sub=api")); o.Code != state.IllegalTransition {
		t.Errorf("outcome = %+v, want that of the released format", o)
	}
}
