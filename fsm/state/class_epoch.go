package state

import "github.com/chancery-project/chancery/fsm/command"

// checkEpochSignature verifies the admin's signature over a recovery.
func (x *tx) checkEpochSignature(c *command.BeginEpoch) Outcome {
	return refuse(SignatureRequired, c.Kind().String(), "no admin signed the recovery")
}
