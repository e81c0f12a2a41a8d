package authority

import (
	"context"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// TokenSpec says what a node gets that joins with the token.
type TokenSpec struct {
	TTL     lifecycle.Milliseconds // 0 = JoinTokenTTL
	Replace string                 // name of a node that the new one replaces; "" = none
	Adopt   string                 // likewise, and the new node has the old one's key store
	Voter   bool                   // it gets a vote when it has caught up
	Signer  bool                   // it holds instances and signs
	Spare   bool                   // it gets the vote of a voter that has been silent for long
}

// removeTimeout is how long a joining node waits until the node that it replaces has
// stopped signing. It is longer than any lease.
const removeTimeout = 20 * time.Second

// place returns the roles that the token gives. A replaced node passes its roles on.
func (t TokenSpec) place(v *state.View) (p lifecycle.Place, err error) {
	p.Signer = t.Signer
	switch {
	case t.Voter && t.Spare:
		return p, Refuse(state.Invalid, "--voter, or --spare", "a node votes, or waits for a vote")
	case t.Replace != "" && t.Adopt != "":
		return p, Refuse(state.Invalid, "--adopt when its key store is there, else --replace", "the node is replaced with its key store or without")
	case t.Voter:
		p.Vote = lifecycle.VoteSoon
	case t.Spare:
		p.Vote = lifecycle.VoteSpare
	}
	if name := t.Replace + t.Adopt; name != "" {
		n, err := FindNode(v, name)
		if err != nil {
			return p, err
		}
		p = compose.Replacing(p, n.ID, command.NodeBaseOf(n), t.Adopt != "")
	}
	return p, nil
}

// checkJoin refuses a node whose name or address belongs to another member.
func checkJoin(v *state.View, t *lifecycle.JoinToken, r *command.NodeRecord) error {
	for _, n := range v.Nodes() {
		if n.Status == lifecycle.Removed || n.ID == t.Place.Replaces || n.ID == r.ID {
			continue
		}
		hint := fmt.Sprintf("is it the same machine? With its HSM: chancery node token --adopt %s; without: chancery node token --replace %s", n.Name, n.Name)
		if n.Name == r.Name {
			return Refuse(state.AlreadyExists, hint, "a node of the name %s is a member: choose another node_name (%s)", n.Name, hint)
		}
		if n.Addrs.Node == r.Addrs.Node {
			return Refuse(state.AlreadyExists, hint, "node %s has the address %s: choose another, or let this node take its place (%s)", n.Name, n.Addrs.Node, hint)
		}
	}
	return nil
}

// removeReplaced removes the node that the joining one replaces. It waits until the old
// node has certainly stopped signing, because the new one may use the same key pairs. If
// the entry join removes the node by itself, removeReplaced only changes Raft's configuration.
func (s *Service) removeReplaced(ctx context.Context, t *lifecycle.JoinToken, heir string, join *command.Command) error {
	s.demoteMu.Lock()
	defer s.demoteMu.Unlock()
	n := s.View().Node(t.Place.Replaces)
	if n == nil || n.Status == lifecycle.Removed {
		return nil
	}
	if n.ID == s.ledger.NodeID() {
		return Refuse(state.LeaderCannotLeave, "chancery node transfer-leader, and try again", "node %s leads the cluster and cannot be replaced meanwhile", n.Name)
	}
	if err := s.checkOtherVoter(n); err != nil {
		return err
	}
	if err := s.checkReplacement(ctx, s.View(), t.Place); err != nil {
		return err
	}
	actor, reason := "node:"+heir, fmt.Sprintf("node %s takes its place, by join token %s of %s", heir, t.ID, t.Created.By)
	stopped := state.Outcome{Index: n.QuarantineIndex}
	if n.Status == lifecycle.Member {
		var err error
		if stopped, err = s.proposeAs(ctx, actor, &command.SetNodeStatus{ID: n.ID, Status: lifecycle.Quarantined, Reason: reason}); err != nil {
			return fmt.Errorf("quarantine node %s: %w", n.Name, err)
		}
	}
	wait, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	if _, reached := s.Await(wait, stopped, Fenced); !reached {
		return Refuse(state.NotFenced, "try again", "node %s may still be signing: try again in a few seconds", n.Name)
	}
	if err := s.checkQuorumWithout(ctx, n); err != nil { // a voter may have failed during the wait
		return onlyQuarantined(n, err)
	}
	if err := s.members.RemoveServer(ctx, n.ServerID()); err != nil {
		return fmt.Errorf("take node %s out: %w", n.Name, err)
	}
	v := s.View()
	if state.DryRun(v, join).OK() {
		return nil
	}
	removal := &command.SetNodeStatus{ID: n.ID, Status: lifecycle.Removed, Reason: reason, Lost: !t.Place.Adopts}
	if _, err := s.proposeAs(ctx, actor, removal, state.RefCluster(v.Cluster()), state.RefNode(v.Node(n.ID))); err != nil {
		return fmt.Errorf("remove node %s: %w", n.Name, err)
	}
	s.log.Info("a node was replaced", "node", n.Name, "by", heir)
	return nil
}
