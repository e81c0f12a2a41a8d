package acme

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
)

// Clients give up when a server answers 503, so a request waits for what ends by itself: an
// election, a missing lease. Repeating is safe: an account, a revocation and the certificate
// of a request id are each made once.
const (
	retryTime  = 20 * time.Second
	retryPause = 100 * time.Millisecond

	// maxAttempts is how many request ids an order has. If a node or the leader is lost between
	// the two entries of a certificate, its request id is blocked until the announcement ends,
	// ten minutes later. After attemptTime the next id is used.
	maxAttempts = 6
	attemptTime = retryTime / maxAttempts
)

// Retry repeats try until it succeeds, fails for a lasting reason, or retryTime is over.
func Retry(ctx context.Context, try func() error) error {
	return retryFor(ctx, retryTime, isTransient, try)
}

func retryFor(ctx context.Context, limit time.Duration, retryable func(error) bool, try func() error) error {
	end := time.Now().Add(limit)
	for {
		err := try()
		if err == nil || !retryable(err) || !time.Now().Before(end) {
			return err
		}
		if background.Wait(ctx, retryPause); ctx.Err() != nil {
			return err
		}
	}
}

// transient errors end without anybody's action.
var transient = []error{ledger.ErrNotLeader, ledger.ErrNoLease, ledger.ErrStale, ledger.ErrBehind, ledger.ErrBusy, ledger.ErrIndeterminate}

func isTransient(err error) bool {
	for _, t := range transient {
		if errors.Is(err, t) {
			return true
		}
	}
	if _, missing := errors.AsType[*ledger.MissingKeyError](err); missing || authority.CodeOf(err) == state.Conflict {
		return true
	}
	refusal, ok := errors.AsType[*authority.Refusal](err)
	return ok && slices.Contains(transientCodes, refusal.Code)
}

// isTransientOrBusy adds a busy key store, which is worth one attempt. Then another node is tried.
func isTransientOrBusy(err error) bool { return isTransient(err) || errors.Is(err, hsm.ErrBusy) }

// transientCodes are refusals of a certificate that end likewise. With AlreadyExists another
// attempt of the same order is on its way into the log.
var transientCodes = []state.Code{state.NotRecorded, state.BeingReplaced, state.AlreadyExists, state.TooLate}

// issue makes the certificate of an order, or finds the one that it has.
func (d *Service) issue(ctx context.Context, o *order, ask issuing.Order) (issued *issuing.Issued, err error) {
	if err := d.turns.take(ctx, retryTime); err != nil {
		return nil, err
	}
	defer func() { d.turns.end(err == nil) }()
	for attempt := range maxAttempts {
		ask.RequestID = o.requestID(attempt)
		requesttime.From(ctx).SetID(ask.RequestID)
		err = retryFor(ctx, attemptTime, isTransientOrBusy, func() (err error) {
			began := time.Now()
			ask.ReceivedAt = d.Elapsed()
			if issued, err = d.Issuing.Issue(ctx, ask); err != nil && isTransientOrBusy(err) {
				d.turns.late(began)
			}
			return err
		})
		if err == nil || !isTransient(err) || ctx.Err() != nil {
			return issued, err
		}
	}
	return nil, err
}
