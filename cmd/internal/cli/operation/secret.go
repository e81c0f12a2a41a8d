package operation

import (
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// NoteSecretApproval adds to the summary of a new secret that it waits for approval. op may be nil.
func NoteSecretApproval(summary *output.Summary, op *wire.Operation) {
	if op != nil && op.Status == wire.PendingApproval {
		summary.Status = output.Waiting
		summary.AddSentence("It works once proposal " + op.Proposal + " is approved, and its lifetime begins then.")
	}
}

// AwaitSecret ends a command that has written a secret. If the secret needs approval, it waits as --wait
// specifies, and returns an error unless the secret then works. op may be nil.
func AwaitSecret(s *cmdutil.Session, op *wire.Operation) error {
	if op == nil || op.Status != wire.PendingApproval {
		return nil
	}
	if s.String("wait") != wire.Approved {
		return PendingApprovalError(op)
	}
	_, err := Follow(s, s.Conn, op, wire.Approved)
	return err
}
