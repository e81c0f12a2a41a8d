package state_test

import (
	"testing"

	"filippo.io/age"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestRemovingABackupRecipientNeedsNoApproval(t *testing.T) {
	var recipients []string
	for range 3 {
		identity, err := age.GenerateX25519Identity()
		if err != nil {
			t.Fatal(err)
		}
		recipients = append(recipients, identity.Recipient().String())
	}
	kept, leaked, other := recipients[0], recipients[1], recipients[2]
	f := underGrantRules(t, command.MaxFormat)
	withBackup := func(b *lifecycle.Backup) *command.SetSettings {
		return f.settings(func(s *lifecycle.Settings) { s.Backup = b })
	}
	first := withBackup(&lifecycle.Backup{Recipients: []string{kept, leaked}})
	f.ok(f.opening(1, first))
	f.approvedBy(1, "bob")
	f.ok(f.execution(1, first))

	f.no(state.ApprovalRequired, withBackup(nil))
	f.no(state.ApprovalRequired, withBackup(&lifecycle.Backup{Recipients: []string{kept, other}}))
	f.no(state.ApprovalRequired, withBackup(&lifecycle.Backup{Recipients: []string{kept}, Every: lifecycle.Day}))
	f.ok(withBackup(&lifecycle.Backup{Recipients: []string{kept}}))
}
