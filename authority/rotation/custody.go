package rotation

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// awsImportLifetime is how long AWS KMS accepts envelopes for a transport key.
const awsImportLifetime = lifecycle.Day

// TransferDeadline returns when an open transfer times out, or 0 if it does not. That is before
// t.ExpiresAt if a transport key in AWS KMS would expire first.
func TransferDeadline(view *state.View, t *lifecycle.Transfer) lifecycle.Instant {
	v := view.Version(t.Key, t.Version)
	if t.Envelope != nil || v.Provenance() == lifecycle.Adopted {
		return t.ExpiresAt
	}
	waiting := []*lifecycle.Transfer{t}
	if len(v.Shared.Holders) == 0 { // the first holders get their envelopes together
		waiting = view.OpenTransfers(t.Key, t.Version)
	}
	if !slices.ContainsFunc(waiting, func(w *lifecycle.Transfer) bool { return view.Node(w.Node).Driver == hsm.DriverAWSKMS }) {
		return t.ExpiresAt
	}
	timeout := awsImportLifetime
	if t.TransportKey == nil { // give up on this node while the others can still import the key
		timeout -= lifecycle.Hour
	}
	deadline := t.Opened.At.Add(timeout)
	if t.ExpiresAt == 0 {
		return deadline
	}
	return min(deadline, t.ExpiresAt)
}

// planTransfers closes the transfers that cannot continue or have expired.
func (p *planner) planTransfers() {
	for _, t := range p.view.Transfers() {
		if !t.Open() {
			continue
		}
		why := p.view.TransferObstacle(t)
		deadline := TransferDeadline(p.view, t)
		if why == "" && p.due(deadline) {
			if waiting := p.transferWaitsFor(t); waiting != "" {
				why = "timed out waiting for " + waiting
				if deadline != t.ExpiresAt {
					why += "; AWS KMS allows 24 hours, so start again, for example with chancery ceremony request"
				}
			}
		}
		if why != "" {
			p.add(stepID{key: t.Key, version: t.Version, node: t.Node}, &command.CloseTransfer{TransferRef: command.RefOf(t), Reason: why}, why, state.RefTransfer(t))
		}
	}
}

// transferWaitsFor describes what an open transfer waits for. It returns "" if that is another
// holder's transport key.
func (p *planner) transferWaitsFor(t *lifecycle.Transfer) string {
	s := p.view.Version(t.Key, t.Version).Shared
	switch {
	case s.Provenance == lifecycle.Adopted:
		return "the node to look for the object"
	case t.TransportKey == nil:
		return "the node's transport key (the node must be running)"
	case t.Envelope != nil:
		return "the node to unwrap its envelope"
	case len(s.Holders) == 0 && slices.ContainsFunc(p.view.OpenTransfers(t.Key, t.Version), func(o *lifecycle.Transfer) bool { return o.TransportKey == nil }):
		return ""
	case s.SPKI == nil:
		return "a holder to generate the key"
	}
	return "the client to deliver an envelope"
}

// unreadyHint returns the next command for an instance that a version waits for.
func (p *planner) unreadyHint(v *lifecycle.Version, i *lifecycle.Instance, node string) string {
	share := fmt.Sprintf("chancery key share %s --version %d --node ", v.Key, v.Number)
	switch t := p.view.OpenTransfer(v.Key, v.Number, i.Node); {
	case t != nil && t.TransportKey == nil:
		return "if " + node + " is down, start it, or cancel the transfer: " + share + node + " --cancel"
	case t == nil && p.view.Restorable(v):
		return hint.Share(p.view, v, share+"NODE --request FILE")
	}
	return "chancery node show " + node
}

// planReplenish rotates a shared intermediate that has fewer holders than it was given, once a
// signer can take the free place. A node whose copy failed or was revoked does not count as such a
// signer, so the rotation does not repeat.
func (p *planner) planReplenish(k *lifecycle.Key, v *lifecycle.Version, versions []*lifecycle.Version) bool {
	if v.Shared == nil || !p.view.Replenishes(v) || k.Pause != nil || state.RotationInProgress(v, versions) || p.draw == nil || p.view.SkipsRootCustodyChange(k.ID) {
		return false
	}
	left, planned := p.view.HolderCount(v)
	holders := p.holders(k)
	if left >= planned || !slices.ContainsFunc(holders, func(n *lifecycle.Node) bool { return p.needsNewVersion(v, n) }) {
		return false
	}
	why := fmt.Sprintf("version %d has %d of %d holders left", v.Number, left, planned)
	intents, reads := p.intents(holders)
	for _, n := range p.signers { // a copy that returns in the meantime makes the step unnecessary
		absent := &lifecycle.Instance{Key: k.ID, Version: v.Number, Node: n.ID}
		reads = append(reads, state.RefInstance(cmp.Or(p.view.Instance(k.ID, v.Number, n.ID), absent)))
	}
	p.add(stepID{key: k.ID, version: k.Newest + 1}, &command.PrepareVersion{Key: k.ID, Version: k.Newest + 1, Instances: intents, Comment: why}, why, append(reads, state.RefKey(k), state.RefVersion(v))...)
	return true
}

// inheritGrace is how long a node that has taken over a key store gets to bind the copies in it.
const inheritGrace = 10 * lifecycle.Minute

// needsNewVersion reports whether a node lacks the version and is not about to get it.
func (p *planner) needsNewVersion(v *lifecycle.Version, n *lifecycle.Node) bool {
	if p.view.Instance(v.Key, v.Number, n.ID) != nil || p.view.OpenTransfer(v.Key, v.Number, n.ID) != nil {
		return false
	}
	old := p.view.Instance(v.Key, v.Number, n.Predecessor)
	return old == nil || !old.Inheritable(v) || p.due(n.Joined.At.Add(inheritGrace))
}
