package root

import (
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// Without --custodian, a script could not use the command with a kit that has custodians.
func TestCommandsThatOpenTheKitAcceptCustodians(t *testing.T) {
	var walk func(name string, c *cmdutil.Command)
	walk = func(name string, c *cmdutil.Command) {
		has := func(flag string) bool { return cmdutil.FindFlag(c.Flags, flag) != nil }
		if has("kit") && has("password-file") && !has("custodian") {
			t.Errorf("%s lacks custody.CustodianFlag", name)
		}
		for _, sub := range c.Subcommands {
			walk(name+" "+sub.Name, sub)
		}
	}
	walk("chancery", newCmdRoot())
}
