package translate

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestIdentity sorts the lists of a test identity, so that another order does not start a new one. t may be nil.
func TestIdentity(t *wire.TestIdentity) *command.TestIdentity {
	if t == nil {
		return nil
	}
	sorted := func(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }
	return &command.TestIdentity{Name: t.Name, DNS: sorted(t.DNS), URIs: sorted(t.URIs), Audience: t.Audience, Issuer: t.Issuer}
}
