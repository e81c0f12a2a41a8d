package authority

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// RemoveSpec says which node to remove.
type RemoveSpec struct {
	Node     string // name
	Reason   string
	Lost     bool          // its key store is lost too
	Patience time.Duration // longest wait until the node has certainly stopped signing

	Compromised bool // also take its CA out of the bundle
}

// RemoveNode removes a node for good. It first quarantines the node and waits for that
// fence. So a removed node never holds a lease, and later fences need not wait for it. Its
// instances are lost, and what they signed still verifies. A removal changes the voters before
// its entry is proposed, so it always needs its audit record.
//
// It refuses to give up the quorum, and then quarantines only a compromised node.
func (s *Service) RemoveNode(ctx context.Context, req Request, spec RemoveSpec) (Result, error) {
	lead := s.ledger.Leadership()
	if !lead.Self || !lead.Ready {
		return Result{}, ledger.ErrNotLeader
	}
	if err := s.Check(ctx, s.View(), req.Caller, permission.NodeEdit, ""); err != nil {
		return Result{}, s.confirmRefusal(ctx, lead, err)
	}
	if !req.DryRun {
		s.lockForRemoval(ctx, spec)
		defer s.demoteMu.Unlock()
	}
	n, err := FindNode(s.View(), spec.Node)
	if err != nil {
		return Result{}, s.confirmRefusal(ctx, lead, err)
	}
	var r Result
	if err = s.prepareRemoval(ctx, req, n, spec); err != nil {
		err = s.confirmRefusal(ctx, lead, err)
	} else {
		r, err = s.commitRemoval(ctx, req, spec)
	}
	if req.DryRun {
		return r, err
	}
	s.noteUnsignedRemoval(spec, err)
	if err != nil && s.View().Node(n.ID).QuarantineIndex != n.QuarantineIndex {
		return r, failedAfterQuarantine(err)
	}
	return r, err
}

// signatureWait is how long other removals wait for a caller to sign one that has begun.
const signatureWait = 10 * time.Second

// unsignedRemoval is a removal that has quarantined its node, and continues with the caller's next request.
type unsignedRemoval struct {
	node string          // RemoveSpec.Node
	ctx  context.Context // done when the removal has ended, or after signatureWait
	end  context.CancelFunc
}

// lockForRemoval locks demoteMu once no other removal waits for its signature. Otherwise two removals
// could both pass their checks and quarantine their nodes, although only one can finish. The removal
// of a compromised node does not wait, because that node is quarantined in any case.
func (s *Service) lockForRemoval(ctx context.Context, spec RemoveSpec) {
	for {
		s.demoteMu.Lock()
		other := s.unsignedRemoval
		if other == nil || other.node == spec.Node || other.ctx.Err() != nil || spec.Compromised || ctx.Err() != nil {
			return
		}
		s.demoteMu.Unlock()
		select {
		case <-other.ctx.Done():
		case <-ctx.Done():
		}
	}
}

// noteUnsignedRemoval records whether a removal that ended with err waits for its signature. The caller
// holds demoteMu.
func (s *Service) noteUnsignedRemoval(spec RemoveSpec, err error) {
	if r := s.unsignedRemoval; r != nil && r.node == spec.Node {
		r.end()
	}
	if _, unsigned := errors.AsType[*SignatureNeeded](err); unsigned {
		ctx, end := context.WithTimeout(context.Background(), signatureWait)
		s.unsignedRemoval = &unsignedRemoval{node: spec.Node, ctx: ctx, end: end}
	}
}

// failedAfterQuarantine converts the error of a removal that has already changed the node's status.
// The texts of the ledger's and the journal's errors would tell the caller that nothing was done.
func failedAfterQuarantine(err error) error {
	_, denied := errors.AsType[*Denied](err)
	_, unsigned := errors.AsType[*SignatureNeeded](err)
	if denied || unsigned || CodeOf(err) != "" {
		return err
	}
	return fmt.Errorf("%w: %w", ledger.ErrIndeterminate, err)
}

// prepareRemoval checks that the node can be removed, and then stops it.
func (s *Service) prepareRemoval(ctx context.Context, req Request, n *lifecycle.Node, spec RemoveSpec) error {
	if n.Status == lifecycle.Removed {
		return nil
	}
	isSelf := n.ID == s.ledger.NodeID()
	if err := s.checkOtherVoter(n); err != nil {
		if isSelf {
			return s.handOverLeadership(ctx, req, n, "remove") // its refusal is more specific
		}
		return err
	}
	if err := s.checkQuorumWithout(ctx, n); err != nil {
		switch {
		case req.DryRun:
			return err
		case spec.Compromised:
			return s.quarantineInstead(ctx, req, n, spec.Reason, err)
		case n.Status == lifecycle.Quarantined && n.DrainedUntil == 0: // perhaps by this removal's unsigned request
			return onlyQuarantined(n, err)
		}
		return err
	}
	if !spec.Lost && !spec.Compromised {
		if err := s.checkLastCopies(s.View(), n); err != nil {
			return err
		}
	}
	if !spec.Compromised && !req.DryRun && s.full() {
		return ErrFull
	}
	// A caller who cannot sign the removal could not release the node from its quarantine either.
	if v := s.View(); !spec.Compromised && !req.DryRun && cannotSign(v, req.Caller) {
		return Refuse(state.SignatureRequired, "use a client certificate, an SSH key, or a token from chancery token create --out FILE",
			"removing a node requires your signature, and you have no key to sign with")
	}
	if isSelf {
		return s.handOverLeadership(ctx, req, n, "remove")
	}
	// The dry run for a quarantined node waits for the fence, as the removal does. An incident
	// response starts with a dry run and must not be delayed, so its caller handles NotFenced.
	if req.DryRun && (n.Status == lifecycle.Member || spec.Compromised) {
		return nil
	}
	return s.stopNode(ctx, req, n, spec)
}

// cannotSign reports whether changes must be signed, and the caller has no key for that.
func cannotSign(v *state.View, caller Caller) bool {
	p := v.Principal(caller.Principal)
	return v.Cluster().Settings.RequiresSignatures() && p != nil && !p.CanSignChanges() && caller.TokenKey(v) == ""
}

// quarantineInstead quarantines a compromised node whose removal was refused, and returns the refusal.
func (s *Service) quarantineInstead(ctx context.Context, req Request, n *lifecycle.Node, reason string, refusal error) error {
	if n.Status == lifecycle.Member || n.DrainedUntil != 0 {
		req.RequestID = "" // the id belongs to the removal
		if _, err := s.quarantineNode(ctx, req, n.Name, reason, false); err != nil {
			return err
		}
	}
	return onlyQuarantined(n, refusal)
}

// onlyQuarantined adds to a refusal that the node is quarantined.
func onlyQuarantined(n *lifecycle.Node, err error) error {
	refusal, ok := errors.AsType[*Refusal](err)
	if !ok {
		return err
	}
	return Refuse(refusal.Code, refusal.Hint, "node %s is quarantined, but not removed: %s", n.Name, refusal.Message)
}

// stopNode quarantines a node and waits for the fence.
func (s *Service) stopNode(ctx context.Context, req Request, n *lifecycle.Node, spec RemoveSpec) error {
	o := state.Outcome{Index: n.QuarantineIndex}
	if n.Status == lifecycle.Member {
		first := req
		first.RequestID = "" // the id belongs to the removal
		r, err := s.quarantineNode(ctx, first, n.Name, spec.Reason, false)
		if err != nil {
			return err
		}
		o = r.Outcome
	}
	wait, cancel := context.WithTimeout(ctx, spec.Patience)
	defer cancel()
	v, reached := s.Await(wait, o, Fenced)
	if reached {
		return nil
	}
	w := FenceStatusOf(v, v.Fence(o.Index), s.Now())
	return Refuse(state.NotFenced, "chancery node show "+n.Name+", and repeat the command",
		"node %s is quarantined and may hold a lease until %s: it is removed when it has certainly stopped signing", n.Name, w.FencedBy)
}

// commitRemoval takes a stopped node out of Raft's configuration, and then out of the state.
func (s *Service) commitRemoval(ctx context.Context, req Request, spec RemoveSpec) (Result, error) {
	var removal command.Body
	r, err := s.nodeChange(ctx, req, spec.Node, func(n *lifecycle.Node) command.Body {
		removal = &command.SetNodeStatus{ID: n.ID, Status: lifecycle.Removed, Reason: spec.Reason, Lost: spec.Lost, Compromised: spec.Compromised}
		if req.DryRun && n.Status == lifecycle.Member { // Apply rejects the removal before the quarantine
			return &command.SetNodeStatus{ID: n.ID, Status: lifecycle.Quarantined, Reason: spec.Reason}
		}
		return removal
	}, func(n *lifecycle.Node) error {
		if err := s.checkQuorumWithout(ctx, n); err != nil { // a voter may have failed during the fence
			return onlyQuarantined(n, err)
		}
		return s.members.RemoveServer(ctx, n.ServerID())
	})
	if r.DryRun {
		r.Change = removal
	}
	return r, err
}

// checkReplacement checks the removal that a join token implies. A token that replaces a node without
// its key store says that the node is lost, which cannot be true while the node responds.
func (s *Service) checkReplacement(ctx context.Context, v *state.View, place lifecycle.Place) error {
	n := v.Node(place.Replaces)
	if n == nil || n.Status == lifecycle.Removed {
		return nil
	}
	if hasOtherVoter(v, n) { // the join refuses to replace the only voter
		if err := s.checkQuorumWithout(ctx, n); err != nil {
			return err
		}
	}
	refusal := s.checkLastCopies(v, n)
	if refusal == nil || place.Adopts {
		return nil
	}
	if n.ID == s.ledger.NodeID() {
		return refusal
	}
	if responds, _ := s.probeVoter(ctx, n.ID); responds {
		return refusal
	}
	return nil
}

// checkQuorumWithout refuses unless a majority of the other voters responds now. Raft would adopt a
// configuration without n at once, fail to commit it, and stop until enough voters return.
//
// It does not contact n, and returns as soon as a majority has responded, so a silent node delays
// only a refusal.
func (s *Service) checkQuorumWithout(ctx context.Context, n *lifecycle.Node) error {
	servers, err := s.members.Servers()
	if err != nil || !servers[n.ServerID()] {
		return err
	}
	remaining := 0
	for id, votes := range servers {
		if votes && id != n.ServerID() {
			remaining++
		}
	}
	others := slices.DeleteFunc(s.View().Nodes(), func(other *lifecycle.Node) bool { return other.ID == n.ID || !servers[other.ServerID()] })

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type probe struct {
		name    string
		canVote bool
	}
	probes := make(chan probe, len(others))
	for _, other := range others {
		go func() {
			p := probe{name: other.Name, canVote: true}
			if other.ID != s.ledger.NodeID() {
				_, p.canVote = s.probeVoter(ctx, other.ID)
			}
			probes <- p
		}()
	}
	available, needed := 0, remaining/2+1
	var missing []string
	for range others {
		p := <-probes
		if !p.canVote {
			missing = append(missing, p.name)
			continue
		}
		available++
		if available == needed {
			return nil
		}
	}
	slices.Sort(missing)
	return Refuse(state.NotReady, "bring the missing voters back, or remove them first: chancery status",
		"without the vote of %s, the cluster would have no quorum (%d of %d voters available, %d needed; unavailable: %s)",
		n.Name, available, remaining, needed, strings.Join(missing, ", "))
}

// maxNamedKeys limits the key names in a refusal.
const maxNamedKeys = 10

// checkLastCopies refuses if n is the only member with a private key for a version that is in use.
func (s *Service) checkLastCopies(v *state.View, n *lifecycle.Node) error {
	var keys []string
	v.EachInstance(func(i *lifecycle.Instance) bool {
		if i.Node == n.ID && isLastCopy(v, i, s.Now()) {
			keys = append(keys, string(i.Key))
		}
		return true
	})
	keys = slices.Compact(keys)
	if len(keys) == 0 {
		return nil
	}
	names := strings.Join(keys[:min(len(keys), maxNamedKeys)], ", ")
	if len(keys) > maxNamedKeys {
		names += fmt.Sprintf(" and %d more", len(keys)-maxNamedKeys)
	}
	return Refuse(state.IllegalTransition,
		fmt.Sprintf("to see what depends on it, run chancery node remove %s --lost --plan; to give the keys up, run it without --plan", n.Name),
		"node %s has the last copy of keys that are in use: %s", n.Name, names)
}

// isLastCopy reports whether an instance is the only usable one of a version that signs, can be
// resumed, or still has to sign CRLs. Instances on nodes that are down or quarantined count as usable.
func isLastCopy(v *state.View, i *lifecycle.Instance, now lifecycle.Instant) bool {
	ver := v.Version(i.Key, i.Version)
	if i.Condition != lifecycle.Ready || ver.Distrusts() {
		return false
	}
	heldElsewhere := slices.ContainsFunc(v.Instances(i.Key, i.Version), func(other *lifecycle.Instance) bool {
		return other.Node != i.Node && other.Condition == lifecycle.Ready
	})
	if heldElsewhere {
		return false
	}
	if ver.State == lifecycle.Active || ver.State == lifecycle.Suspended {
		return true
	}
	ca := v.CACertByKID(i.KID)
	return ca != nil && ver.ActivatedAt != 0 && v.NeedsRevocationData(ca, now) && now <= v.RevocationDataUntil(ca)
}
