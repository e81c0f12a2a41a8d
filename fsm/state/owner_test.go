package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/state"
)

func TestNewOwnerFollowsPolicyRule(t *testing.T) {
	f := governed(t)
	edit := (&pki{fixture: f}).editPolicy(0)
	edit.Reason = "another reason"
	f.ok(edit)
	edit.Owner = "another team"
	f.no(state.ApprovalRequired, edit)
	f.ok(f.opening(1, edit))
}
