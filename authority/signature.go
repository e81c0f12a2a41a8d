package authority

import (
	"context"
	"fmt"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// RecordSignatures records signatures with strict keys in the log before the node releases
// them. Each group is judged by itself: here by the access rules, and in Apply again by the
// complete state. The node has its intents on the disk and the log has the entry, so the
// audit record of an accepted group does not wait for the disk.
//
// There is no dry run: Apply returns the same answer for each group, and a dry run would
// double the leader's work for every signature.
func (p *Peer) RecordSignatures(ctx context.Context, c *command.RecordSignatures) (state.Outcome, error) {
	n, err := p.identify(ctx, verbRecord, c.Node)
	if err == nil && !n.Signs() {
		err = p.deny(ctx, verbRecord, c.Node)
	}
	if err != nil {
		return state.Outcome{}, err
	}
	if err := c.Check(); err != nil {
		return state.Outcome{}, Refuse(state.Invalid, "", "record signatures: %v", err)
	}
	v := p.s.View()
	judged := make([]state.GroupOutcome, len(c.Groups))
	kept := &command.RecordSignatures{Node: c.Node, Groups: make([]command.SignatureGroup, 0, len(c.Groups))}
	at := make([]int, 0, len(c.Groups)) // index in judged of each group that is proposed
	for i := range c.Groups {
		g := &c.Groups[i]
		right := v.RightToSign(state.SigningRequest{Use: v.RecordedUse(g), Node: c.Node, Key: g.Key, Version: g.Version, KID: g.KID, Principal: g.Principal, TokenID: g.TokenID, Admission: g.Admission, Person: g.Person})
		if right.Lacks&(state.OfCaller&^state.LacksAdmission) != 0 { // Apply reports anything else that is missing
			why := access.WhyNotSign(&right, g.Key)
			judged[i] = state.GroupOutcome{Code: state.Denied, Detail: why}
			if err := p.recordGroup(n, g, why); err != nil {
				return state.Outcome{}, err
			}
			continue
		}
		kept.Groups, at = append(kept.Groups, *g), append(at, i)
	}
	if len(kept.Groups) == 0 {
		return state.Outcome{Groups: judged}, nil
	}
	o, err := p.s.propose(ctx, p.s.commandOf("node:"+n.Name, kept))
	if err != nil {
		return o, err
	}
	if len(o.Groups) != len(at) {
		return state.Outcome{}, fmt.Errorf("record signatures: Apply answered for %d of %d requests", len(o.Groups), len(at))
	}
	for i, g := range o.Groups {
		judged[at[i]] = g
	}
	o.Groups = judged
	return o, nil
}

const verbRecord = "signature.record"

// recordGroup writes an audit record about a refused group.
func (p *Peer) recordGroup(n *lifecycle.Node, g *command.SignatureGroup, why string) error {
	if err := p.s.audit.AppendAsync(audit.Record{Kind: audit.Decision, Principal: g.Principal, Person: string(g.Person), Verb: verbRecord, Key: string(g.Key), Version: g.Version,
		KID: g.KID, RequestID: g.RequestID, Remote: p.remote, Detail: "node " + n.Name + ": " + why}); err != nil {
		return fmt.Errorf("%w: %w", ErrAudit, err)
	}
	return nil
}
