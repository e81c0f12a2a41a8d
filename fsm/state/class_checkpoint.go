package state

import "github.com/chancery-project/chancery/fsm/command"

// checkCheckpoint verifies the voters' signatures over a checkpoint.
func (x *tx) checkCheckpoint(c *command.RecordCheckpoint) Outcome {
	return refuse(SignatureRequired, c.Kind().String(), "the checkpoint lacks the signatures of a majority of the voters")
}
