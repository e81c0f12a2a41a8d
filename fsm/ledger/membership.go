package ledger

import (
	"context"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Membership changes who replicates the log. Every method works on the leader
// only (ErrNotLeader elsewhere) and may be repeated: what is already so is no error.
type Membership interface {
	// AddNonvoter lets a server replicate without a vote. serverID is
	// lifecycle.Node.ServerID, addr its node listener.
	AddNonvoter(ctx context.Context, serverID, addr string) error
	// AddVoter gives a server a vote.
	AddVoter(ctx context.Context, serverID, addr string) error
	// DemoteVoter takes the vote and goes on replicating.
	DemoteVoter(ctx context.Context, serverID string) error
	// RemoveServer ends replication to a server.
	RemoveServer(ctx context.Context, serverID string) error
	// TransferLeadership hands leadership to a voter ("" = any) and returns when
	// another node leads, or with ErrReelected when this node leads again.
	TransferLeadership(ctx context.Context, to lifecycle.NodeID) error
	// Servers lists the committed Raft configuration: server id -> has a vote.
	Servers() (map[string]bool, error)
	// Heard is what the leader knows of how a member is.
	Heard(lifecycle.NodeID) Heard
	// SignVoteMove returns the signatures of a majority of v's voters over command.VoteMoveStatement.
	// A voter signs only if the silent voter has not responded to it for MaxVoterSilence.
	SignVoteMove(ctx context.Context, v *state.View, silent, spare lifecycle.NodeID) ([][]byte, error)
}

// Heard is how a member is, as far as the leader has heard since it leads.
type Heard struct {
	Silent   time.Duration // since its last word, or since this node leads
	Steady   time.Duration // it has answered without a gap for so long, with its state verified
	Verified bool          // its state file has been read as a whole
	Behind   uint64        // entries that it has yet to apply
	SlowDisk bool          // its disk is slow, or was within the last minute
}
