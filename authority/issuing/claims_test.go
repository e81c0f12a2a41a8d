package issuing

import (
	"testing"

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
}
