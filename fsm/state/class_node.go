package state

import "github.com/chancery-project/chancery/fsm/command"

// checkNode verifies a command of ClassNode.
func (x *tx) checkNode(body command.Body) Outcome {
	return refuse(SignatureRequired, body.Kind().String(), "the command lacks the proof that its class requires")
}
