package authority

import (
	"context"
	"fmt"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// ReportTally commits how far the node's audit journal has come and what it counts. As it
// comes every few seconds, only a refusal gets an audit record.
func (p *Peer) ReportTally(ctx context.Context, c *command.ReportTally) (state.Outcome, error) {
	n, err := p.identify(ctx, "signature.tally", c.Node)
	if err != nil {
		return state.Outcome{}, err
	}
	return p.s.propose(ctx, p.s.commandOf("node:"+n.Name, c))
}

// ReadLedger lets a member read this node's journal of one key, for a caller that the
// member has authorized. Any member may: the journal has no secrets, and each member's own
// journal has the same kind of data. The request is recorded first.
func (p *Peer) ReadLedger(ctx context.Context, key string) error {
	n := p.s.View().Node(p.id)
	ok := n != nil && n.Status != lifecycle.Removed
	actor := "node:" + p.id.Short()
	if n != nil {
		actor = "node:" + n.Name
	}
	if _, err := p.s.audit.Append(ctx, audit.Record{Kind: audit.Decision, Principal: actor, Verb: "signature.read", Key: key, Remote: p.remote, Allowed: ok}); err != nil {
		return fmt.Errorf("%w: %w", ErrAudit, err)
	}
	if !ok {
		return &Denied{fmt.Sprintf("node %s is no member: it may not read the journal", p.id.Short())}
	}
	return nil
}

// ConfirmPurpose confirms the business reason of a key until a time. With until 0 the
// settings decide.
func (s *Service) ConfirmPurpose(ctx context.Context, req Request, name, reason string, until lifecycle.Instant) (Result, error) {
	if reason == "" {
		return Result{}, Refuse(state.Invalid, "--reason 'sign release tarballs'", "to confirm a purpose is to say it: why does %s still exist?", name)
	}
	return s.changeKey(ctx, req, permission.KeyConfirm, name, func(v *state.View, k *lifecycle.Key) (command.Body, error) {
		c := &command.ConfirmPurpose{Key: k.ID, Reason: reason, ConfirmBy: until}
		if until == 0 {
			c.ConfirmBy = s.Now().Add(confirmEvery(v))
		}
		return c, nil
	})
}

// confirmEvery returns how long a business reason is valid: as the settings say, or a year.
func confirmEvery(v *state.View) lifecycle.Milliseconds {
	if d := v.Cluster().Settings.BusinessReasonConfirm; d > 0 {
		return d
	}
	return 365 * lifecycle.Day
}
