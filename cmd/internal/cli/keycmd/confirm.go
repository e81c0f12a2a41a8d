package keycmd

import (
	"fmt"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// confirmFlag is off by default, because incident scripts may run on a terminal and must not block.
func confirmFlag() cmdutil.Flag {
	return cmdutil.Bool("confirm", "require typing the key's name to confirm the revocation").Env("CHANCERY_CONFIRM")
}

func confirmRevocation(s *cmdutil.Session) error {
	if !s.Bool("confirm") {
		return nil
	}
	target := "key " + s.Arg(0)
	if s.IsSet("version") || s.IsSet("instance") || s.IsSet("node") {
		target = "the selected key pairs of " + target
	}
	return s.Confirm(fmt.Sprintf("This will revoke %s with reason %s", target, s.String("reason")), s.Arg(0))
}
