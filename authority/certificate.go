package authority

import (
	"context"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Requests of nodes about certificates that their instances sign. Apply judges the
// requester's right for each certificate. Here the node's identity is checked. The node has
// its intents on the disk and the log has the entry, so the audit record of an accepted
// request does not wait for the disk.

// IssueIntents announces certificates that the node is about to sign.
func (p *Peer) IssueIntents(ctx context.Context, c *command.IssueIntents) (state.Outcome, error) {
	fault.Reached(fault.IntentAsked)
	o, err := p.proposeIssuance(ctx, "certificate.announce", c.Node, c)
	fault.Reached(fault.IntentAccepted)
	return o, err
}

// RecordIssued records certificates that the node signed.
func (p *Peer) RecordIssued(ctx context.Context, c *command.RecordIssued) (state.Outcome, error) {
	fault.Reached(fault.RecordAsked)
	o, err := p.proposeIssuance(ctx, "certificate.record", c.Node, c)
	fault.Reached(fault.RecordAccepted)
	return o, err
}

// IssueCertificates records certificates that the node signed without an announcement.
func (p *Peer) IssueCertificates(ctx context.Context, c *command.IssueCertificates) (state.Outcome, error) {
	fault.Reached(fault.RecordAsked)
	o, err := p.proposeIssuance(ctx, "certificate.record", c.Node, c)
	fault.Reached(fault.RecordAccepted)
	return o, err
}

// RevokeUnrecorded revokes certificates that the node may have signed and never recorded.
func (p *Peer) RevokeUnrecorded(ctx context.Context, c *command.RevokeUnrecorded) (state.Outcome, error) {
	return p.propose(ctx, "certificate.unrecorded", c.Node, c)
}

// ReserveUnstored records until when the node's unstored certificates may be valid.
func (p *Peer) ReserveUnstored(ctx context.Context, c *command.ReserveUnstored) (state.Outcome, error) {
	return p.propose(ctx, "certificate.reserve", c.Node, c)
}

func (p *Peer) proposeIssuance(ctx context.Context, verb string, about lifecycle.NodeID, c command.Body) (state.Outcome, error) {
	n, err := p.identify(ctx, verb, about)
	if err != nil {
		return state.Outcome{}, err
	}
	if err := c.Check(); err != nil {
		return state.Outcome{}, Refuse(state.Invalid, "", "%s: %v", verb, err)
	}
	return p.s.commitIssuance(ctx, issuancePart{"node:" + n.Name, c})
}

// BindCACert registers a CA certificate that the node's instance signed, for itself or for
// an instance below it.
func (p *Peer) BindCACert(ctx context.Context, c *command.BindCACert) (state.Outcome, error) {
	n, err := p.admit(ctx, "issuer.certify", p.id)
	if err != nil {
		return state.Outcome{}, err
	}
	if err := checkSignedBy(p.s.View(), c, p.id); err != nil {
		return state.Outcome{}, err
	}
	if err := checkName(p.s.View(), c); err != nil {
		return state.Outcome{}, err
	}
	if err := checkSharedRootIsDue(p.s.View(), c, p.s.Now()); err != nil {
		return state.Outcome{}, err
	}
	return p.s.proposeStatement(ctx, n, c, p.signature)
}

// AnnounceResponder registers the key with which the node signs OCSP responses.
func (p *Peer) AnnounceResponder(ctx context.Context, c *command.AnnounceResponder) (state.Outcome, error) {
	return p.propose(ctx, "responder.announce", c.Node, c)
}

// BindResponder registers a responder certificate that the calling node's instance signed
// for any node.
func (p *Peer) BindResponder(ctx context.Context, c *command.BindResponder) (state.Outcome, error) {
	n, err := p.admit(ctx, "responder.bind", p.id)
	if err != nil {
		return state.Outcome{}, err
	}
	if cert, err := p.s.View().Certificate(c.Serial); err != nil {
		return state.Outcome{}, err
	} else if cert == nil || cert.Node != p.id {
		return state.Outcome{}, &Denied{"the responder certificate was not signed by node " + n.Name}
	}
	return p.s.proposeStatement(ctx, n, c, p.signature)
}

// AllocateCRL reserves the number of the CRL that the node's instance signs next.
func (p *Peer) AllocateCRL(ctx context.Context, c *command.AllocateCRL) (state.Outcome, error) {
	n, err := p.admit(ctx, "crl.allocate", c.Node)
	if err != nil {
		return state.Outcome{}, err
	}
	fault.Reached(fault.NumberAsked)
	o, err := p.s.proposeAs(ctx, "node:"+n.Name, c)
	fault.Reached(fault.NumberAccepted)
	return o, err
}
