package authority

import (
	"context"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// AcknowledgeJournalLoss stops status from reporting the audit records that a node has lost so far.
func (s *Service) AcknowledgeJournalLoss(ctx context.Context, req Request, node, comment string) (Result, error) {
	req.Comment = comment
	return s.nodeChange(ctx, req, node, func(n *lifecycle.Node) command.Body {
		return &command.AcknowledgeJournalLoss{Node: n.ID, Comment: comment}
	}, nil)
}
