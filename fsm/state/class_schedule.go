package state

import "github.com/chancery-project/chancery/fsm/command"

// checkSchedule verifies a command of ClassSchedule.
func (x *tx) checkSchedule(body command.Body) Outcome {
	return refuse(SignatureRequired, body.Kind().String(), "the command lacks the proof that its class requires")
}
