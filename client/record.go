package client

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/transport/wire"
)

// Operation returns the outcome of a request.
func (c *Client) Operation(ctx context.Context, requestID string, opts ...Option) (*wire.Operation, error) {
	return one[wire.Operation](ctx, c, wire.Path(wire.PathOperation, requestID), append(opts, func(cl *call) { cl.brisk = true }))
}

// Operations lists remembered requests, newest first.
func (c *Client) Operations(ctx context.Context, opts ...Option) (wire.List[wire.Operation], error) {
	return list[wire.Operation](ctx, c, wire.PathOperations, opts)
}

// WaitFor polls an operation until it has reached level or failed, or ctx ends. In that case
// it returns the last known state and the context's error. progress is called for every
// answer, unless it is nil.
func (c *Client) WaitFor(ctx context.Context, requestID, level string, progress func(*wire.Operation)) (*wire.Operation, error) {
	return c.waitAt(ctx, "", requestID, level, progress)
}

// waitAt is WaitFor that asks the node at the base URL first.
func (c *Client) waitAt(ctx context.Context, first, requestID, level string, progress func(*wire.Operation)) (*wire.Operation, error) {
	var last *wire.Operation
	for {
		began := time.Now()
		op, err := c.Operation(ctx, requestID, Wait(level, holdWithin(ctx)), func(cl *call) { cl.first = first })
		if err != nil {
			if ctx.Err() != nil {
				return last, ctx.Err()
			}
			return last, err
		}
		last = op
		if progress != nil {
			progress(op)
		}
		pending := (level == wire.Published && op.AwaitsCRL()) || (level == wire.AllConfirmed && op.AwaitsVerifiers()) || level == wire.Tested
		if op.Has(level) || op.Complete && !pending || op.Error != nil || op.Status == wire.PendingApproval && level != wire.Approved {
			return op, nil
		}
		if err := pace(ctx, began); err != nil {
			return last, err
		}
	}
}

// longestHold is how long a node may hold a request that waits for a level. If the node stops
// answering meanwhile, no more time is lost.
const longestHold = 2 * time.Second

// holdWithin returns how long a node may hold a request so that its answer arrives before ctx
// ends.
func holdWithin(ctx context.Context) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return max(0, min(longestHold, time.Until(end)/2))
	}
	return longestHold
}

// minPoll is the shortest time between two polls, for servers that do not hold requests.
const minPoll = 200 * time.Millisecond

func pace(ctx context.Context, began time.Time) error { return wait(ctx, minPoll-time.Since(began)) }

// wait waits for d. It returns an error if ctx ends before.
func wait(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Log lists the leaves of the lifecycle log, beginning with number wire.QueryFrom.
func (c *Client) Log(ctx context.Context, opts ...Option) (wire.List[wire.LogEntry], error) {
	return list[wire.LogEntry](ctx, c, wire.PathLog, opts)
}

// Audit lists records of one node's journal. Select the node with At. Filters: wire.QueryKey,
// QueryVersion, QueryKID, QueryActor, QuerySince, QueryUntil, and the option ForRequest.
func (c *Client) Audit(ctx context.Context, opts ...Option) (wire.List[wire.AuditRecord], error) {
	return list[wire.AuditRecord](ctx, c, wire.PathAudit, opts)
}

// ForRequest limits Audit to the records of one request. The call fails with wire.Invalid if id is
// empty, or if the node's release lacks this filter.
func ForRequest(id string) Option {
	return func(c *call) { c.query.Set(wire.QueryRequest, id) }
}

// AcknowledgeJournalLoss stops Status and AuditCheck from reporting the audit records that a node
// has lost so far.
func (c *Client) AcknowledgeJournalLoss(ctx context.Context, node string, a wire.AcknowledgeJournalLoss, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathAcknowledgeLoss, node, a, opts)
}

// AuditCheck makes a node verify its own journal. A large journal takes minutes, so one attempt
// may use all of Config.Timeout.
func (c *Client) AuditCheck(ctx context.Context, opts ...Option) (*wire.AuditCheck, error) {
	opts = append([]Option{slowResponse(c.cfg.Timeout)}, opts...)
	return one[wire.AuditCheck](ctx, c, wire.PathAuditCheck, opts)
}

// Status returns the state of the cluster as one node sees it.
func (c *Client) Status(ctx context.Context, opts ...Option) (*wire.Status, error) {
	return one[wire.Status](ctx, c, wire.PathStatus, opts)
}

// Inventory lists every instance of every key.
func (c *Client) Inventory(ctx context.Context, opts ...Option) (wire.List[wire.InventoryItem], error) {
	return list[wire.InventoryItem](ctx, c, wire.PathInventory, opts)
}

// Snapshot streams a snapshot of the state. The caller closes it and verifies the stored
// file, because only the hash at its end shows that it is complete.
func (c *Client) Snapshot(ctx context.Context, opts ...Option) (io.ReadCloser, error) {
	cl := newCall(http.MethodGet, wire.PathSnapshot, opts)
	cl.header.Set(wire.HeaderFormat, strconv.FormatUint(command.MaxFormat, 10))
	cl.raw = true
	return c.do(ctx, cl, nil)
}

// All reads all pages of a list. fetch is a list method with its filters, and is called with
// Page options until the last page.
func All[T any](fetch func(...Option) (wire.List[T], error), each func(T) error) error {
	for cursor := ""; ; {
		l, err := fetch(Page(0, cursor))
		if err != nil {
			return err
		}
		for _, item := range l.Items {
			if err := each(item); err != nil {
				return err
			}
		}
		if l.Next == "" {
			return nil
		}
		cursor = string(l.Next)
	}
}
