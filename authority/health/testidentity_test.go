package health_test

import (
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// grantedTestIdentity lets olga set a test identity, and then applies the changes.
func grantedTestIdentity(changes ...command.Body) func(*world) {
	return func(w *world) {
		w.do(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "olga", Kind: lifecycle.Service,
			Grants: []lifecycle.Grant{{Role: lifecycle.Operator, Keys: "*"}, {Role: lifecycle.Signer, Keys: "*"}}}})
		w.doAs("olga", &command.RegisterConsumer{Consumer: command.ConsumerRecord{Name: "edge", Owner: "o", Class: lifecycle.Observer, Expect: 1,
			Keys: []lifecycle.KeyID{"corp"}, Lifetime: lifecycle.Day, TestIdentity: &command.TestIdentity{Name: "probe", DNS: []string{"probe.test"}}}})
		w.do(changes...)
	}
}
