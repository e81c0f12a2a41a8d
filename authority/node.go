package authority

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/webhook"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// JoinTokenTTL is the default lifetime of a join token.
const JoinTokenTTL = compose.JoinTokenTTL

// JoinSecret is what the holder of a join token knows. See JoinMACKey for what the state stores.
type JoinSecret struct {
	ID        string
	Secret    [16]byte
	ExpiresAt lifecycle.Instant
	Adopts    bool // the new node has the key store of the node that it replaces
}

// CreateJoinToken makes a token with which one node can join. The secret is returned only
// here.
func (s *Service) CreateJoinToken(ctx context.Context, req Request, spec TokenSpec) (Result, JoinSecret, error) {
	ttl := cmp.Or(spec.TTL, JoinTokenTTL)
	if ttl < lifecycle.Second || ttl > lifecycle.Day {
		return Result{}, JoinSecret{}, Refuse(state.Invalid, "--ttl 10m", "a join token lives for 1s to 1d, not %s", ttl)
	}
	j := JoinSecret{ID: randomHex(8)}
	rand.Read(j.Secret[:]) // never fails: crypto/rand ends the process instead
	public := compose.JoinPublicKey(JoinMACKey(j.Secret))
	if req.drewSecret() { // the client inserts its secret into the token
		j.ID, j.Secret, public = req.Signature.TokenID, [16]byte{}, req.Signature.Verifier
	}
	r, err := s.change(ctx, req, permission.NodeEdit, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		place, err := spec.place(v)
		if err != nil {
			return nil, nil, err
		}
		if err := s.checkReplacement(ctx, v, place); err != nil {
			return nil, nil, err
		}
		j.ExpiresAt, j.Adopts = req.SignedTime(s.Now().Add(ttl)), place.Adopts
		return &command.AddJoinToken{ID: j.ID, PublicKey: public, ExpiresAt: j.ExpiresAt, Place: place}, nil, nil
	})
	if err != nil || r.DryRun || r.Outcome.Replayed {
		return r, JoinSecret{}, err
	}
	return r, j, nil
}

// Join adds a node that proves a join token. The caller has checked that the TLS peer holds
// the key of record.ID.
func (s *Service) Join(ctx context.Context, tokenID string, record command.NodeRecord, proof []byte, remote string) (state.Outcome, error) {
	if l := s.ledger.Leadership(); !l.Self || !l.Ready {
		return state.Outcome{}, ledger.ErrNotLeader
	}
	v := s.View()
	t := v.JoinToken(tokenID)
	ok := t != nil && validJoinProof(t, v.Cluster().ID, record, proof)
	if err := s.recordNode(ctx, record.ID, "node:"+record.Name, "node.join", remote, ok); err != nil {
		return state.Outcome{}, err
	}
	if !ok {
		if p := proposedJoinToken(v, tokenID, record, proof); p != nil {
			return state.Outcome{}, fmt.Errorf("%w: the join token is waiting for proposal %s: join again after its approval; to check, run `chancery proposal show %[2]s`", ErrUnauthenticated, p.ID)
		}
		return state.Outcome{}, fmt.Errorf("%w: the join token is unknown, or its proof is wrong: make a new one with `chancery node token`", ErrUnauthenticated)
	}
	if n := v.Node(record.ID); n != nil && n.Status != lifecycle.Removed && t.UsedBy == record.ID && n.Incarnation == record.Incarnation && s.Now() <= t.ExpiresAt {
		return state.Outcome{Subject: n.Name}, s.enrol(ctx, n) // a repeat: the first answer was lost
	}
	if err := checkJoin(v, t, &record); err != nil {
		return state.Outcome{}, err
	}
	join := &command.JoinNode{TokenID: tokenID, Node: record}
	signed := func() *command.Command {
		cmd := s.commandOf("node:"+record.Name, join)
		cmd.Header.Signatures = joinSignatures(t, proof)
		return cmd
	}
	if t.Place.Replaces != "" && t.UsedBy == "" {
		// Anything that refuses the new node must be found now, except that the old node is
		// still a member.
		if o := state.DryRun(v, signed()); !o.OK() && o.Code != state.IllegalTransition {
			return o, o.Err()
		}
		if err := s.removeReplaced(ctx, t, record.Name, signed()); err != nil {
			return state.Outcome{}, err
		}
	}
	cmd := signed()
	if o := state.DryRun(s.View(), cmd); !o.OK() {
		return o, o.Err()
	}
	o, err := s.propose(ctx, cmd)
	if err != nil {
		return o, err
	}
	return o, s.enrol(ctx, s.View().Node(record.ID))
}

// enrol makes a member replicate the log.
func (s *Service) enrol(ctx context.Context, n *lifecycle.Node) error {
	if err := s.members.AddNonvoter(ctx, n.ServerID(), n.Addrs.Node); err != nil {
		return fmt.Errorf("add the server: %w", err)
	}
	return nil
}

// proposeAs proposes a command that no principal has requested, for nodes and the system.
func (s *Service) proposeAs(ctx context.Context, actor string, body command.Body, reads ...command.RowRef) (state.Outcome, error) {
	cmd := s.commandOf(actor, body, reads...)
	if o := state.DryRun(s.View(), cmd); !o.OK() {
		return o, o.Err()
	}
	return s.propose(ctx, cmd)
}

func (s *Service) commandOf(actor string, body command.Body, reads ...command.RowRef) *command.Command {
	return &command.Command{Body: body, Header: command.Header{At: s.Now(), Actor: actor, Node: s.ledger.NodeID(), Reads: reads}}
}

func (s *Service) propose(ctx context.Context, cmd *command.Command) (state.Outcome, error) {
	o, err := s.ledger.Propose(ctx, cmd)
	if err != nil {
		return o, fmt.Errorf("propose %s: %w", cmd.Body.Kind(), err)
	}
	return o, o.Err()
}

func (s *Service) recordNode(ctx context.Context, id lifecycle.NodeID, actor, verb, remote string, allowed bool) error {
	if _, err := s.audit.Append(ctx, audit.Record{Kind: audit.Decision, Principal: actor, Verb: verb, Remote: remote, Allowed: allowed, Detail: "node " + string(id)}); err != nil {
		return fmt.Errorf("%w: %w", ErrAudit, err)
	}
	return nil
}

// PromoteNode gives a node roles. Raft's configuration changes first. A crash between the
// two steps leaves a voter that the node table does not list, which a repeat repairs.
func (s *Service) PromoteNode(ctx context.Context, req Request, name string, voter, signer bool) (Result, error) {
	return s.nodeChange(ctx, req, name, func(n *lifecycle.Node) command.Body {
		return &command.SetNodeRoles{ID: n.ID, Voter: n.Voter || voter, Signer: n.Signer || signer}
	}, func(n *lifecycle.Node) error {
		if !voter {
			return nil
		}
		return s.members.AddVoter(ctx, n.ServerID(), n.Addrs.Node)
	})
}

// QuarantineNode ends a node's right to sign, or gives it back.
func (s *Service) QuarantineNode(ctx context.Context, req Request, name, reason string, undo bool) (Result, error) {
	return s.quarantineNode(ctx, req.of("node.quarantine"), name, reason, undo)
}

func (s *Service) quarantineNode(ctx context.Context, req Request, name, reason string, undo bool) (Result, error) {
	status := lifecycle.Quarantined
	if undo {
		status = lifecycle.Member
	} else if s.resignBeforeQuarantine(ctx, req, name) {
		return Result{}, ledger.ErrNotLeader // the next leader handles the request
	}
	return s.nodeChange(ctx, req, name, func(n *lifecycle.Node) command.Body {
		return &command.SetNodeStatus{ID: n.ID, Status: status, Reason: reason}
	}, nil)
}

// resignBeforeQuarantine transfers leadership if an authorized request is about to quarantine this
// leader, and reports whether it did. That avoids an election timeout. A failed transfer does not
// hold up the quarantine: the followers then depose this node.
func (s *Service) resignBeforeQuarantine(ctx context.Context, req Request, name string) bool {
	v := s.View()
	n, err := FindNode(v, name)
	if err != nil || n.ID != s.ledger.NodeID() || req.DryRun || !s.ledger.Leadership().Self || !hasOtherVoter(v, n) ||
		!access.Decide(v.Principal(req.Caller.Principal), permission.NodeEdit, "").Allowed {
		return false
	}
	if err := s.members.TransferLeadership(ctx, ""); err != nil {
		s.log.Warn("transfer leadership before the quarantine", "node", n.Name, "err", err)
		return false
	}
	return true
}

// handOverLeadership hands leadership over when this node is the one to be removed or demoted, as verb
// says. The caller hears that this is not the leader, and asks the next one.
func (s *Service) handOverLeadership(ctx context.Context, req Request, n *lifecycle.Node, verb string) error {
	if s.checkOtherVoter(n) != nil {
		return Refuse(state.LeaderCannotLeave, "promote another node first", "node %s leads the cluster, and no other node has a vote", n.Name)
	}
	if req.DryRun {
		return nil
	}
	if err := s.members.TransferLeadership(ctx, ""); err != nil && !errors.Is(err, ledger.ErrNotLeader) {
		return Refuse(state.LeaderCannotLeave, "chancery node transfer-leader, then "+verb+" it", "node %s leads the cluster, and leadership could not be handed over: %v", n.Name, err)
	}
	return ledger.ErrNotLeader
}

// checkOtherVoter refuses to remove or demote the only voter.
func (s *Service) checkOtherVoter(n *lifecycle.Node) error {
	if !n.Voter || hasOtherVoter(s.View(), n) {
		return nil
	}
	return Refuse(state.LastVoter, "promote another node first", "node %s is the only voter: without it nothing could be decided", n.Name)
}

// nodeChange decides and does a dry run, changes Raft's configuration with servers, and
// proposes.
func (s *Service) nodeChange(ctx context.Context, req Request, name string, make func(*lifecycle.Node) command.Body, servers func(*lifecycle.Node) error) (Result, error) {
	moved := false
	return s.change(ctx, req, permission.NodeEdit, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		n, err := FindNode(v, name)
		if err != nil {
			return nil, nil, err
		}
		body, refs := make(n), []command.RowRef{state.RefNode(n)}
		if servers == nil || req.DryRun || moved {
			return body, refs, nil
		}
		if err := s.checkBeforeServers(v, req, body, refs); CodeOf(err) == state.ApprovalRequired {
			return body, refs, nil // the servers change when the proposal is executed
		} else if err != nil {
			return nil, nil, err
		}
		if err := servers(n); err != nil {
			return nil, nil, fmt.Errorf("change the voters: %w", err)
		}
		moved = true
		return body, refs, nil
	})
}

// checkBeforeServers returns why Apply would reject a change, including a missing signature. Raft's
// configuration must not change for an entry that is then rejected.
func (s *Service) checkBeforeServers(v *state.View, req Request, body command.Body, refs []command.RowRef) error {
	if err := req.checkRead(v, body); err != nil {
		return err
	}
	trial := &command.Command{Body: body, Header: s.headerOf(req, s.Now(), refs)}
	if o, _ := state.Preview(v, trial); !o.OK() {
		return o.Err()
	}
	return attachSignature(v, req, permission.NodeEdit, trial)
}

// TransferLeadership makes a voter the leader; with name "" the one with the newest log.
func (s *Service) TransferLeadership(ctx context.Context, req Request, name string) (Result, error) {
	if l := s.ledger.Leadership(); !l.Self {
		return Result{}, ledger.ErrNotLeader
	}
	v := s.View()
	if err := s.decide(ctx, v, req, permission.NodeEdit); err != nil {
		return Result{}, err
	}
	var to lifecycle.NodeID
	if name != "" {
		n, err := FindNode(v, name)
		if err != nil {
			return Result{}, err
		}
		if n.Voter && n.Status == lifecycle.Quarantined {
			return Result{}, Refuse(state.NotAVoter, "chancery node quarantine "+name+" --release", "node %s is quarantined or drained", n.Name)
		}
		if !n.Voter || n.Status != lifecycle.Member {
			return Result{}, Refuse(state.NotAVoter, "chancery node promote "+name, "node %s has no vote", n.Name)
		}
		to = n.ID
	}
	if req.DryRun {
		return Result{RequestID: req.RequestID, DryRun: true}, nil
	}
	err := s.members.TransferLeadership(ctx, to)
	s.recordOutcome(req, permission.NodeEdit, "", state.Outcome{Detail: "transfer leadership"}, err)
	return Result{RequestID: req.RequestID}, err
}

// SetSettings changes the cluster's settings. ifMatch is the revision that the caller has
// read, 0 = any.
func (s *Service) SetSettings(ctx context.Context, req Request, ifMatch uint64, edit func(lifecycle.Settings) (lifecycle.Settings, error)) (Result, error) {
	return s.SetSettingsAndKit(ctx, req, ifMatch, nil, edit)
}

// SetSettingsAndKit is like SetSettings, and also records the offline kit unless it is nil.
func (s *Service) SetSettingsAndKit(ctx context.Context, req Request, ifMatch uint64, kit *lifecycle.Kit, edit func(lifecycle.Settings) (lifecycle.Settings, error)) (Result, error) {
	var warnings []string
	r, err := s.change(ctx, req, permission.ClusterEdit, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		c := v.Cluster()
		if ifMatch != 0 && ifMatch != c.Rev {
			return nil, nil, Refuse(state.PreconditionFailed, "chancery cluster show", "the settings are at revision %d, yours were made from %d", c.Rev, ifMatch)
		}
		if err := req.checkMayReplace("the cluster's settings", c.Settings); err != nil {
			return nil, nil, err
		}
		warnings = nil // of an earlier plan
		settings, err := edit(c.Settings)
		if err != nil {
			if _, ok := errors.AsType[*Refusal](err); ok {
				return nil, nil, err
			}
			return nil, nil, Refuse(state.Invalid, "chancery cluster show", "%v", err)
		}
		for _, w := range settings.Webhooks {
			if err := webhook.Check(w); err != nil {
				return nil, nil, Refuse(state.Invalid, "chancery cluster show", "%v", err)
			}
			warnings = append(warnings, webhook.Warnings(w)...)
		}
		warnings = append(warnings, health.LeaderRegionWarnings(v, settings.LeaderRegions)...)
		if b := settings.Backup; b != nil {
			if _, err := backup.ParseRecipients(b.Recipients); err != nil {
				return nil, nil, Refuse(state.Invalid, "chancery cluster show", "backup: %v", err)
			}
		}
		return &command.SetSettings{Settings: settings, Kit: kit}, []command.RowRef{state.RefCluster(c)}, nil
	})
	r.Warnings = append(r.Warnings, warnings...)
	return r, err
}
