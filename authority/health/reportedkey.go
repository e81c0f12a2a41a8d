package health

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// reportedKeys reports the compromised keys that principals and identity providers still have.
func (p *problems) reportedKeys() {
	for _, k := range p.View.RegisteredReportedKeys() {
		name, kind := k.Holder.Name(), "principal"
		hint := fmt.Sprintf("grant a new key, then run chancery principal ungrant %s %s --compromised", name, credentialFlag(k.Key))
		if k.Holder.Kind() == lifecycle.FromIDP {
			kind, hint = "identity provider", "replace the key at the provider, then check chancery idp show "+name
		}
		level, effect := critical, "still works"
		if k.Blocked {
			level, effect = warning, "is rejected"
		}
		p.add(level, codeCompromisedLogin, name, hint, "%s %s has the key %s, which was reported as compromised and %s", kind, name, k.Key.Name(), effect)
	}
}
