package api

import (
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

// partialRevocation returns the error for a revocation that has a remainder. It is not a warning, because
// a script must not take the revocation for complete.
func partialRevocation(op *wire.Operation, lost lostSources) error {
	var left, steps []string
	if tokens := lost.remainder.Tokens; len(tokens) > 0 {
		var ids []string
		for _, t := range tokens {
			ids = append(ids, t.ID)
		}
		left = append(left, "the tokens and ACME accounts "+abbreviate(ids))
		steps = append(steps, fmt.Sprintf("run this command again to revoke up to %d more tokens", command.MaxSources))
	}
	if tokens := lost.remainder.JoinTokens; len(tokens) > 0 {
		var ids []string
		for _, t := range tokens {
			ids = append(ids, fmt.Sprintf("%s (until %s)", t.ID, t.ExpiresAt))
		}
		left = append(left, "the join tokens "+abbreviate(ids))
	}
	for _, s := range lost.remainder.Uses {
		left = append(left, fmt.Sprintf("the renewal of certificates that %s requested with %s", s.Principal(), s.Credential()))
		steps = append(steps, "revoke the certificates with chancery cert revoke --source "+shell.Quote(s))
	}
	if len(lost.remainder.JoinTokens)+len(lost.remainder.Uses) > 0 {
		steps = append(steps, "to revoke the rest, upgrade every node, run chancery cluster raise-format and run this command again; "+
			"or, if no team's account has the credential, run chancery principal ungrant NAME --compromised for each other principal that has it")
	}
	outcome := "was"
	if op.Plan {
		outcome = "would be"
	}
	e := wire.Errorf(wire.FormatTooLow, "only a part of what was derived from %s %s revoked, because state format %d cannot separate principals that share a credential. These stay valid: %s",
		lost, outcome, command.Format6, strings.Join(left, "; "))
	e.Operation = op
	return e.WithHint("%s", strings.Join(steps, "; "))
}
