package issuing

import (
	"github.com/chancery-project/chancery/authority/internal/rehearsal"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// The functions in this file let a model test take the steps of KeepTestCertificates one at a time.

// MissingTestCertificates returns the test certificates that a node would issue next for a consumer.
func MissingTestCertificates(v *state.View, node lifecycle.NodeID, consumer string, now lifecycle.Instant) (uses []lifecycle.TestUse) {
	for _, task := range planTests(v, node, now) {
		if task.Consumer == consumer {
			uses = append(uses, task.Use)
		}
	}
	return uses
}

// NextTestCommand returns the offer or revocation of test certificates that the leader would propose, or nil.
func NextTestCommand(v *state.View, now lifecycle.Instant) command.Body {
	return rehearsal.Plan(v, now)
}
