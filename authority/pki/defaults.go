package pki

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Complete prepares a profile for storage. It takes omitted fields from a built-in profile, marks
// the rules that use variables, and gives each default one encoding. It leaves Backdate alone,
// because only the decoder can tell 0 from an omitted value.
func Complete(name string, t *lifecycle.ProfileTerms) {
	base := Builtin(name)
	switch {
	case slices.Contains(t.Usage, usageSSHLogin):
		base = Builtin(lifecycle.ProfileSSHLogin)
	case slices.Contains(t.Usage, usageSSHHost):
		base = Builtin(lifecycle.ProfileSSHHost)
	case base == nil:
		base = Builtin("server")
	}
	switch {
	case t.Usage != nil:
	case t.CA != nil:
		t.Usage = []string{"keyCertSign", "cRLSign"}
	case base.Name == "server" && len(t.ExtendedUsage) > 0 && !slices.Contains(t.ExtendedUsage, "serverAuth"):
		t.Usage = slices.Clone(Builtin("client").Terms.Usage) // keyEncipherment is for servers
	default:
		t.Usage = slices.Clone(base.Terms.Usage)
	}
	if t.Keys == nil {
		t.Keys = slices.Clone(base.Terms.Keys)
	}
	t.MaxValidity = cmp.Or(t.MaxValidity, max(base.Terms.MaxValidity, t.DefaultValidity))
	t.DefaultValidity = cmp.Or(t.DefaultValidity, min(base.Terms.DefaultValidity, t.MaxValidity))
	t.Names = slices.Clone(t.Names)
	for i := range t.Names {
		t.Names[i].Variables = t.Names[i].HasBraces()
	}
	if t.Stored() {
		t.Store = nil // older nodes cannot decode the field
	}
	if o := t.Options(); o.ForceCommand == "" && len(o.SourceAddress) == 0 && !o.VerifyRequired {
		t.CriticalOptions = nil
	}
}
