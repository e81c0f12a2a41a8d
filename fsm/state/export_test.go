package state

import (
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Remove removes a row from the set.
func (s *SetHash) Remove(t Table, key string, row []byte) { s.remove(new(chunk), expand(t, key, row)) }

// MissingPermission explains why p may not sign the command, or returns "".
func (v *View) MissingPermission(p *lifecycle.Principal, cmd *command.Command) string {
	x, _ := v.dryRunTx(cmd)
	return x.missingPermission(p, cmd.Body)
}
