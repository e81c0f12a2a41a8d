package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// unsignedChanges reports an upgraded cluster that still accepts unsigned changes, until it switches or
// an admin chooses a value for signed_changes.
func (p *problems) unsignedChanges() {
	message := "changes need no signature, so a stolen token or one compromised voter can grant access"
	if c := p.View.Cluster(); c.Format < command.Format10 && c.Settings.SignedChanges == "" {
		// Tokens get no signing keys yet, so a switch would stop the admins and operators who have only tokens.
		p.add(warning, codeChangesUnsigned, "", "finish the upgrade, and wait until the format is raised; to raise it sooner, "+
			"after which you cannot downgrade: chancery cluster raise-format", "%s", message)
		return
	}
	pending := p.View.PendingSwitch(p.Now)
	if pending == nil {
		return
	}
	if pending.AdminSigns {
		message += fmt.Sprintf("; signatures will be required from %s", max(pending.Earliest, p.Now))
	}
	var unsigned string
	if len(pending.Unsigned) > 0 {
		unsigned = "recent unsigned changes came from " + strings.Join(pending.Unsigned, ", ") + ", which may need new tokens or a newer client first"
	}
	p.record(Problem{Code: codeChangesUnsigned, Message: message, Hint: p.requireSignaturesHint(pending.AdminSigns)}, "", unsigned)
}

// requireSignaturesHint returns the caller's next step toward signed_changes=required.
func (p *problems) requireSignaturesHint(adminSigns bool) string {
	const require = "chancery cluster set signed_changes=required"
	permanent, token := p.View.HasPermanentSigningAdmin(), p.adminAPIToken()
	switch {
	case !permanent && p.View.Cluster().Kit == nil:
		return "first add a kit, because no admin has a key that could sign a recovery: chancery cluster set-kit"
	case token != nil && !token.SignsChanges(p.Now) && p.View.GetsTokenKey(token.Principal):
		return "first replace your API token with one that has a signing key: " + p.renewTokenHint(token)
	case permanent || adminSigns || token != nil:
		return "see who is affected: " + require + " --plan; then run: " + require
	}
	return "an admin with an API token can run chancery auth renew, and then " + require +
		"; if the admins have only single sign-on or a workload's JWT, register an SSH key for one, or run chancery cluster set signed_changes=optional"
}

// renewTokenHint returns a command that renews a token without shortening the time that it has left.
func (p *problems) renewTokenHint(t *lifecycle.Token) string {
	const renew = "chancery auth renew"
	left := lifecycle.Milliseconds(t.ExpiresAt - p.Now)
	if left <= compose.TokenTTL {
		return renew
	}
	wholeDays := (left + lifecycle.Day - 1) / lifecycle.Day * lifecycle.Day
	return fmt.Sprintf("%s --ttl %s", renew, min(wholeDays, p.View.Cluster().Settings.MaxTokenTTL))
}

// adminAPIToken returns the caller's token, if the caller is an admin of all keys and the token is not a login.
func (p *problems) adminAPIToken() *lifecycle.Token {
	t := p.View.Token(p.TokenID)
	if t == nil || t.Label == command.LoginLabel || t.Label == lifecycle.SessionLabel {
		return nil
	}
	if !slices.Contains(p.View.Principal(t.Principal).Grants, lifecycle.Grant{Role: lifecycle.Admin, Keys: "*"}) {
		return nil
	}
	return t
}
