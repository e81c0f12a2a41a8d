package health

import (
	"fmt"
	"strings"
)

// unsignedChanges reports an upgraded cluster that still accepts unsigned changes, until it switches or
// an admin chooses a value for signed_changes.
func (p *problems) unsignedChanges() {
	pending := p.View.PendingSwitch(p.Now)
	if pending == nil {
		return
	}
	const require = "chancery cluster set signed_changes=required"
	hint := "see who is affected with " + require + " --plan, then run it without --plan"
	if !pending.AdminSigns && !p.View.HasPermanentSigningAdmin() {
		hint = "create a token that has a signing key with chancery token create ADMIN --out admin.token, then run " + require + " --token-file admin.token"
	}
	message := "changes need no signature, so a stolen token or one compromised voter can grant access"
	if pending.AdminSigns {
		message += fmt.Sprintf("; signatures will be required from %s", max(pending.Earliest, p.Now))
	}
	var unsigned string
	if len(pending.Unsigned) > 0 {
		unsigned = "; recent unsigned changes came from " + strings.Join(pending.Unsigned, ", ") + ", which need new tokens or a newer client first"
	}
	p.record(Problem{Code: codeChangesUnsigned, Message: message, Hint: hint}, "", unsigned)
}
