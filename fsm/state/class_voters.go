package state

import "github.com/chancery-project/chancery/fsm/command"

// checkVoters verifies a command of ClassVoters.
func (x *tx) checkVoters(body command.Body) Outcome {
	if c, ok := body.(*command.RecordCheckpoint); ok {
		return x.checkCheckpoint(c)
	}
	return refuse(SignatureRequired, body.Kind().String(), "the command lacks the signatures of a majority of the voters")
}
