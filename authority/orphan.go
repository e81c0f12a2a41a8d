package authority

import (
	"context"
	"fmt"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// keepOrphans is for how long a recovered cluster keeps key pairs that its log does not know.
// By then somebody has noticed what is missing.
const keepOrphans = 90 * lifecycle.Day

// RemoveOrphan destroys a key pair in this node's key store that no row of the state needs.
// The caller's right is checked on a confirmed state, and the decision is on the disk,
// before remove is called. remove checks the key pair itself.
func (s *Service) RemoveOrphan(ctx context.Context, req Request, id lifecycle.CKAID, remove func(context.Context, lifecycle.CKAID) error) error {
	fresh, err := s.ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable})
	if err != nil {
		return fmt.Errorf("confirm that the key pair may be removed: %w", err)
	}
	if err := s.decide(ctx, fresh.View, req, permission.NodeEdit); err != nil {
		return err
	}
	if r := fresh.Cluster().Recovery; r != nil && fresh.Clock() < r.Began.At.Add(keepOrphans) {
		return Refuse(state.WaitNotPassed, "chancery node orphans shows what it was made for", "epoch %d began at %s without the newest entries, perhaps, and the key pair may belong to one of them: it can be removed from %s on",
			r.Epoch, r.Began.At, r.Began.At.Add(keepOrphans))
	}
	what := "remove the key pair " + id.String() + " from the key store"
	if req.Comment != "" {
		what += ": " + req.Comment
	}
	if _, err := s.audit.Append(ctx, audit.Record{Kind: audit.Decision, Principal: req.Caller.Principal, Person: string(req.Caller.Person), Verb: string(permission.NodeEdit), RequestID: req.RequestID,
		Remote: req.Caller.Remote, Allowed: true, Detail: what, Index: fresh.Position().Index}); err != nil {
		return fmt.Errorf("%w: %w", ErrAudit, err)
	}
	err = remove(ctx, id)
	s.recordOutcome(req, permission.NodeEdit, "", state.Outcome{Detail: what}, err)
	return err
}
