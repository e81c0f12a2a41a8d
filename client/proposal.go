package client

import (
	"bytes"
	"context"
	"fmt"

	"github.com/chancery-project/chancery/transport/wire"
)

// Proposals lists changes that wait for approvals, oldest first. wire.QueryState selects
// another state: open, approved, executed, rejected, withdrawn or expired.
func (c *Client) Proposals(ctx context.Context, opts ...Option) (wire.List[wire.Proposal], error) {
	return list[wire.Proposal](ctx, c, wire.PathProposals, opts)
}

// Proposal returns one proposal.
func (c *Client) Proposal(ctx context.Context, id string, opts ...Option) (*wire.Proposal, error) {
	return one[wire.Proposal](ctx, c, wire.Path(wire.PathProposal, id), opts)
}

// Statement returns the exact text that an approver signs.
func (c *Client) Statement(ctx context.Context, id string, opts ...Option) ([]byte, error) {
	b, err := value[[]byte](ctx, c, wire.Path(wire.PathStatement, id), opts)
	if err != nil {
		return nil, err
	}
	if !bytes.HasPrefix(b, []byte(wire.ApprovalPreamble)) || !bytes.Contains(b, []byte("\nproposal: "+id+"\n")) {
		return nil, fmt.Errorf("read the statement of %s: the server sent something else", id)
	}
	return b, nil
}

// Approve sends an armored SSH signature over the statement of a proposal. With Plan, it checks the
// signature without sending it, and also accepts one in wire.PreviewNamespace.
func (c *Client) Approve(ctx context.Context, id string, a wire.Approve, opts ...Option) (*wire.Operation, error) {
	if isPreview(opts) {
		return c.previewApproval(ctx, id, a)
	}
	return c.operate(ctx, wire.PathApprove, id, a, opts)
}

// Reject ends a proposal. One approver is enough.
func (c *Client) Reject(ctx context.Context, id string, e wire.EndProposal, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathReject, id, e, opts)
}

// WithdrawProposal cancels the caller's own proposal.
func (c *Client) WithdrawProposal(ctx context.Context, id string, e wire.EndProposal, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathWithdrawProposal, id, e, opts)
}

// AsPart announces that the change's proposal, if it needs one, will be passed to CombineProposals. The
// limit on open proposals does not count it. In Proposals, AsPart includes the parts of change sets.
func AsPart() Option { return Query(wire.QueryPart, "true") }

// CombineProposals opens one proposal for changes that were requested with AsPart.
func (c *Client) CombineProposals(ctx context.Context, in wire.CombineProposals, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathProposals, "", in, opts)
}

// BreakGlass makes a change at once although it needs approvals. Only people whom the
// settings name may do that, and it is reported to everybody.
func BreakGlass(reason string) Option { return Query(wire.QueryBreak, reason) }
