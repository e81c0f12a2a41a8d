package authority

import (
	"context"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Limits for moving votes.
const (
	voteInterval = 2 * time.Second // between two checks, while there is something to do

	// mismatchAge is how long the node table and Raft's configuration may differ. Every
	// change updates one after the other.
	mismatchAge = 20 * time.Second

	maxBehind = 1000 // log entries that a node may lack when it gets a vote

	// minSteady is how long a spare node must have answered before it gets a vote.
	minSteady = time.Minute

	minVoters = 3 // before a vote is moved
)

// voteAssigner gives votes to the nodes that were promised one, and repairs what an
// interrupted change of members has left. It never removes a node: one that was silent may
// come back, and is then a spare.
type voteAssigner struct {
	mismatchSince map[string]lifecycle.Instant // servers whose row in the node table differs from Raft's configuration
	failureLogged map[lifecycle.NodeID]bool    // so that repeated failures are logged once
}

// run does what is due and returns the time until the next check, 0 if there is nothing to
// do.
func (a *voteAssigner) run(ctx context.Context, s *Service, v *state.View, now lifecycle.Instant) time.Duration {
	servers, err := s.members.Servers()
	if err != nil || len(servers) == 0 {
		return 0
	}
	next := time.Duration(0)
	if a.reconcileServers(ctx, s, v, servers, now) {
		next = voteInterval
	}
	for _, n := range v.Nodes() {
		if n.Vote == "" || n.Status != lifecycle.Member || n.Voter {
			continue
		}
		next = voteInterval
		if _, there := servers[n.ServerID()]; !there || !canVote(s.members.Heard(n.ID)) {
			continue
		}
		if n.Vote == lifecycle.VoteSoon {
			a.giveVote(ctx, s, v, n)
		} else if from := silentVoter(s, v, n); from != nil {
			a.logResult(s, n, "move the vote of "+from.Name+" to a spare", s.moveVote(ctx, v, from, n))
		}
		break // one change at a time: the next check sees its result
	}
	return next
}

// canVote reports whether a node is ready to vote.
func canVote(h ledger.Heard) bool {
	return h.Verified && h.Silent < voteInterval && h.Behind < maxBehind
}

// silentVoter returns the voter whose vote a spare node may take, nil if there is none.
func silentVoter(s *Service, v *state.View, spare *lifecycle.Node) *lifecycle.Node {
	if s.members.Heard(spare.ID).Steady < minSteady {
		return nil
	}
	voters, silent := 0, []*lifecycle.Node{}
	for _, n := range v.Nodes() {
		if !n.Voter || n.Status == lifecycle.Removed {
			continue
		}
		voters++
		if n.ID != s.ledger.NodeID() && n.DrainedUntil == 0 && s.members.Heard(n.ID).Silent >= ledger.MaxVoterSilence {
			silent = append(silent, n)
		}
	}
	if voters < minVoters || len(silent) == 0 {
		return nil
	}
	return slices.MaxFunc(silent, func(a, b *lifecycle.Node) int {
		return int(s.members.Heard(a.ID).Silent/time.Second - s.members.Heard(b.ID).Silent/time.Second)
	})
}

// giveVote gives a node a vote, first in Raft's configuration and then in the node table.
func (a *voteAssigner) giveVote(ctx context.Context, s *Service, v *state.View, n *lifecycle.Node) {
	err := s.members.AddVoter(ctx, n.ServerID(), n.Addrs.Node)
	if err == nil {
		err = s.proposeForVoters(ctx, v, s.commandOf(systemActor, &command.SetNodeRoles{ID: n.ID, Voter: true, Signer: n.Signer}))
	}
	a.logResult(s, n, "give a node its vote", err)
}

// moveVote gives the vote of a silent voter to a spare, and the voter becomes a spare. One entry
// changes both rows. If the move is interrupted, reconcileServers repairs Raft's configuration.
func (s *Service) moveVote(ctx context.Context, v *state.View, silent, spare *lifecycle.Node) error {
	cmd := s.commandOf(systemActor, &command.SetNodeRoles{ID: spare.ID, Voter: true, Signer: spare.Signer, Replaces: silent.ID})
	if v.Cluster().Settings.RequiresSignatures() {
		signatures, err := s.members.SignVoteMove(ctx, v, silent.ID, spare.ID)
		if err != nil {
			return err
		}
		cmd.Header.Signatures = signatures
	}
	if err := state.DryRun(v, cmd).Err(); err != nil {
		return err
	}
	if err := s.members.AddVoter(ctx, spare.ServerID(), spare.Addrs.Node); err != nil {
		return err
	}
	if err := s.proposeForVoters(ctx, v, cmd); err != nil {
		return err
	}
	return s.members.DemoteVoter(ctx, silent.ServerID())
}

// proposeForVoters proposes a command of state.ClassVoters that was planned on v. If the nodes or
// signed_changes have changed since, it fails with a Conflict.
func (s *Service) proposeForVoters(ctx context.Context, v *state.View, cmd *command.Command) error {
	cmd.Header.Reads = append(v.NodeReads(), state.RefCluster(v.Cluster()))
	if o := state.DryRun(s.View(), cmd); !o.OK() {
		return o.Err()
	}
	_, err := s.propose(ctx, cmd)
	return err
}

func (a *voteAssigner) logResult(s *Service, n *lifecycle.Node, what string, err error) {
	switch {
	case err == nil:
		delete(a.failureLogged, n.ID)
		s.log.Info(what, "node", n.Name)
	case !a.failureLogged[n.ID]:
		a.failureLogged[n.ID] = true
		s.log.Warn(what+": it is tried again", "node", n.Name, "err", err)
	}
}

// reconcileServers repairs differences between Raft's configuration and the node table that
// last longer than any change takes. They remain if a leader stops between the two steps of
// a change: a member that does not replicate, or a server that is no member. It reports
// whether there is any difference.
func (a *voteAssigner) reconcileServers(ctx context.Context, s *Service, v *state.View, servers map[string]bool, now lifecycle.Instant) bool {
	odd := map[string]lifecycle.Instant{}
	late := func(id string) bool {
		since, known := a.mismatchSince[id]
		if !known {
			since = now
		}
		odd[id] = since
		return now-since >= lifecycle.Instant(mismatchAge.Milliseconds())
	}
	known := map[string]bool{}
	for _, n := range v.Nodes() {
		if n.Status == lifecycle.Removed {
			continue
		}
		id := n.ServerID()
		known[id] = true
		votes, there := servers[id]
		switch {
		case !there && late(id):
			a.logResult(s, n, "let a member replicate that Raft did not know", s.members.AddNonvoter(ctx, id, n.Addrs.Node))
		case there && votes != n.Voter:
			// A rebuilt or replaced voter need not wait: reconcileVote recognizes a demotion in progress.
			if late(id) || n.Voter && v.Cluster().Settings.RequiresSignatures() {
				a.reconcileVote(ctx, s, v, n)
			}
		}
	}
	for id := range servers {
		if !known[id] && late(id) {
			if err := s.members.RemoveServer(ctx, id); err != nil {
				s.log.Warn("end replication to a server that is no member: it is tried again", "server", id, "err", err)
			}
		}
	}
	a.mismatchSince = odd
	return len(odd) > 0
}

// reconcileVote repairs a node whose vote differs between the node table and Raft's configuration.
// Under signed_changes=required the table decides, because a leader can change the configuration
// without any signature.
func (a *voteAssigner) reconcileVote(ctx context.Context, s *Service, v *state.View, n *lifecycle.Node) {
	if !s.demoteMu.TryLock() {
		return // the next check sees the result of the demotion
	}
	defer s.demoteMu.Unlock()
	switch current := s.View().Node(n.ID); {
	case current == nil || current.Voter != n.Voter: // v is out of date
	case !v.Cluster().Settings.RequiresSignatures():
		cmd := s.commandOf(systemActor, &command.SetNodeRoles{ID: n.ID, Voter: !n.Voter, Signer: n.Signer})
		a.logResult(s, n, "write down whether a node votes", s.proposeForVoters(ctx, v, cmd))
	case !n.Voter:
		a.logResult(s, n, "remove a Raft vote that the node table does not list", s.members.DemoteVoter(ctx, n.ServerID()))
	case canVote(s.members.Heard(n.ID)):
		a.logResult(s, n, "restore a Raft vote that the node table lists", s.members.AddVoter(ctx, n.ServerID(), n.Addrs.Node))
	}
}
