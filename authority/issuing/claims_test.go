package issuing

import (
	"testing"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestRulesUseTokenClaims(t *testing.T) {
	f := build(t)
	f.keep()
	setCompleted(f, "pods", lifecycle.ProfileTerms{Names: []lifecycle.NameRule{{Requester: "*",
		DNS: []string{"{claim:kubernetes.io.namespace}.corp.test"}, Subject: []string{"O={claim:groups}"}}}})
	claims := lifecycle.NewTokenClaims("", map[string]any{"groups": []any{"dev", "*"}, "kubernetes.io": map[string]any{"namespace": "shop"}})
	for _, c := range []struct{ name, group, want string }{
		{"shop.corp.test", "O=dev", ""},
		{"bank.corp.test", "O=dev", "certificate_refused"},
		{"shop.corp.test", "O=admins", "certificate_refused"},
	} {
		order := f.order(newKey(t), c.name)
		order.Profile, order.Subject, order.Caller.Claims = "pods", []string{c.group}, claims
		_, err := f.service.Issue(ctx, order)
		code(t, err, c.want)
	}

	// A team lead chooses the tokens of the team's accounts, so their claims prove nothing.
	signer := lifecycle.Grant{Role: lifecycle.Signer, Keys: "corp"}
	f.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "lead", Kind: lifecycle.Person, Grants: []lifecycle.Grant{signer, {Role: lifecycle.Admin, Keys: "pay-*"}}}})
	add := f.ledger.Command(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "pay-ci", Kind: lifecycle.Service, Grants: []lifecycle.Grant{signer}}})
	add.Header.Actor = "lead"
	if o, err := f.ledger.Propose(ctx, add); err != nil || !o.OK() {
		t.Fatal(o, err)
	}
	order := f.order(newKey(t), "shop.corp.test")
	order.Profile, order.Subject, order.Caller.Claims, order.Caller.Principal = "pods", []string{"O=dev"}, claims, "pay-ci"
	_, err := f.service.Issue(ctx, order)
	code(t, err, "certificate_refused")
}

func TestRenewalUsesCurrentClaims(t *testing.T) {
	f, key := build(t), newKey(t)
	f.keep()
	setCompleted(f, "pods", lifecycle.ProfileTerms{Names: []lifecycle.NameRule{{Requester: "*", DNS: []string{"{claim:ns}.corp.test"}}}})
	order := f.order(key, "shop.corp.test")
	pod := func(principal, namespace string) authority.Caller {
		return authority.Caller{Principal: principal, Claims: lifecycle.NewTokenClaims("", map[string]any{"ns": namespace})}
	}
	owner := order.Caller.Principal
	order.Profile, order.Caller = "pods", pod(owner, "shop")
	old, err := f.service.Issue(ctx, order)
	if err != nil {
		t.Fatal(err)
	}
	for _, caller := range []authority.Caller{{}, {Principal: owner}, pod(owner, "bank"), pod("admin", "shop")} {
		_, err := f.renewAs(t, caller, old, key)
		code(t, err, "certificate_refused")
	}
	next, err := f.renewAs(t, pod(owner, "shop"), old, key)
	if err != nil {
		t.Fatal(err)
	}
	verify(t, f, next, "shop.corp.test")
}
