//go:build linux

package daemon

import (
	"testing"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Each change is sent twice from one read, so the first is a concurrent change for the second.
func TestUnsignedChangeFromStaleReadFails(t *testing.T) {
	f, ctx := newAuthzCluster(t), t.Context()
	c := f.admin
	must(c.AddPrincipal(ctx, wire.AddPrincipal{Name: "bot", Roles: []string{"auditor"}}))(t)
	f.createIssuer(t, "root", `"kind":"root","node":"n1"`)
	principal, issuer := client.BasedOn(must(c.Principal(ctx, "bot"))(t)), client.BasedOn(must(c.Issuer(ctx, "root"))(t))
	builtin, missing := client.BasedOn(must(c.Profile(ctx, "server"))(t)), client.BasedOn[wire.Profile](nil)
	profile := wire.SetProfile{Terms: lifecycle.ProfileTerms{MaxValidity: lifecycle.Day}}
	for name, change := range map[string]func() (*wire.Operation, error){
		"principal": func() (*wire.Operation, error) {
			return c.AddPrincipal(ctx, wire.AddPrincipal{Name: "bot", Roles: []string{"signer"}, Replace: true}, principal)
		},
		"issuer": func() (*wire.Operation, error) {
			return c.SetIssuer(ctx, "root", wire.IssuerTerms{CommonName: "other"}, issuer)
		},
		"built-in profile": func() (*wire.Operation, error) { return c.SetProfile(ctx, "server", profile, builtin) },
		"new profile":      func() (*wire.Operation, error) { return c.SetProfile(ctx, "web", profile, missing) },
	} {
		if _, err := change(); err != nil {
			t.Errorf("%s, from a current read: %v", name, err)
		}
		if _, err := change(); wire.CodeOf(err) != wire.PreconditionFailed {
			t.Errorf("%s, from a stale read: got %v, want precondition_failed", name, err)
		}
	}
}
