package client

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/transport/wire"
)

// A change is sent with a short wait. If it has not reached its level by then, the client
// polls for it. Otherwise a leader that stops answering would use up the whole wait before
// another node is asked, and a revocation is urgent. Repeating the request is safe, because
// its request id makes it happen only once. The first node to poll is the one that answered,
// because the fence may be waiting for another that hangs.
const (
	briskAttempt = 2 * time.Second // without any answer
	firstHold    = time.Second     // how long the node may wait for a level; a fence takes a fraction of it
)

// declareFormat tells the server which fields and values this client knows.
func declareFormat(cl *call) {
	cl.header.Set(wire.HeaderFormat, strconv.FormatUint(command.MaxFormat, 10))
}

// send sends a change. With Plan a lost answer has no consequences.
func send[T any](ctx context.Context, c *Client, method, path string, body any, opts []Option) (*T, error) {
	cl := newCall(method, path, opts)
	cl.body, cl.mutation = body, cl.query.Get(wire.QueryPlan) == ""
	declareFormat(cl)
	out := new(T)
	if op, ok := any(out).(*wire.Operation); ok && cl.mutation {
		if err := c.changeAndWait(ctx, cl, op); err != nil {
			return nil, err
		}
		return out, nil
	}
	if err := c.change(ctx, cl, out); err != nil {
		return nil, err
	}
	return out, nil
}

func (c *Client) operate(ctx context.Context, pattern, name string, in any, opts []Option) (*wire.Operation, error) {
	return send[wire.Operation](ctx, c, http.MethodPost, wire.Path(pattern, name), in, opts)
}

// changeAndWait sends a change and waits for the requested level for as long as the call allows.
// After the change is committed it returns no error, and op says which level was reached.
func (c *Client) changeAndWait(ctx context.Context, cl *call, op *wire.Operation) error {
	level, hold := cl.query.Get(wire.QueryWait), cl.hold
	if level == "" {
		hold = wire.ImplicitHold // the server's default
	}
	began := time.Now()
	cl.brisk = true
	Wait(level, min(hold, firstHold))(cl)
	if level == "" {
		cl.query.Del(wire.QueryWait)
	}
	var answered string
	told := cl.answer
	cl.answer = func(base string, h http.Header) {
		answered = base
		if told != nil {
			told(base, h)
		}
	}
	if err := c.change(ctx, cl, op); err != nil {
		return err
	}
	if level == "" && op.Fenced != nil {
		level = wire.Fenced
	}
	left := hold - time.Since(began)
	if level == "" || op.Has(level) || op.Complete || op.Error != nil || left <= 0 || op.Status == wire.PendingApproval && level != wire.Approved {
		return nil
	}
	waiting, cancel := context.WithTimeout(ctx, left)
	defer cancel()
	if last, _ := c.waitAt(waiting, answered, op.RequestID, level, nil); last != nil && last.Verb != "" {
		// Only the first answer has these.
		last.Loss, last.Revoked = op.Loss, op.Revoked
		later := slices.DeleteFunc(last.Warnings, func(w string) bool { return slices.Contains(op.Warnings, w) })
		last.Warnings = append(op.Warnings, later...)
		for _, next := range op.Next {
			if !strings.HasPrefix(next, "chancery wait ") { // the hint how to wait is replaced by a current one
				last.Next = append(last.Next, next)
			}
		}
		if last.StillTrusting == nil {
			last.StillTrusting = op.StillTrusting
		}
		*op = *last
	}
	return nil
}
