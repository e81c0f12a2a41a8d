package ledger

import (
	"context"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// MaxVoterSilence is how long a voter must be unreachable before a spare takes its vote.
const MaxVoterSilence = 15 * time.Minute

// VoteSigner is a Membership that collects signatures for the move of a vote. Nothing calls it,
// because only an admin changes the voters under signed_changes=required.
type VoteSigner interface {
	// SignVoteMove returns the signatures of a majority of v's voters over command.VoteMoveStatement.
	SignVoteMove(ctx context.Context, v *state.View, silent, spare lifecycle.NodeID) ([][]byte, error)
}
