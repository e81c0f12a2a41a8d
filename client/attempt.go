package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// errSlow ends an attempt that exceeded its time.
var errSlow = errors.New("no answer in time")

// attempt is send, retried once if the cluster was recovered and the caller accepts that.
func (t *attempts) attempt(ctx context.Context, base string) (r result, redirect string) {
	if r, redirect = t.send(ctx, base); t.client.acceptRecovery(r.err) {
		r, redirect = t.send(ctx, base)
	}
	if missedRecovery(r.err) {
		r.retry, r.answered = true, false // try the other nodes, but do not wait for this one
	}
	return r, redirect
}

// send sends the request to one address. redirect is the address that the node points to,
// "" = none.
func (t *attempts) send(ctx context.Context, base string) (r result, redirect string) {
	cl := t.call
	var bearer Bearer
	if !cl.public {
		// A refresh can take longer than an attempt may, so it precedes the timer.
		var err error
		if bearer, err = t.client.token.bearer(ctx); err != nil {
			return result{err: err}, ""
		}
	}
	defer func() {
		if errors.Is(r.err, errSlow) || errors.Is(r.err, ErrLate) {
			if t.silent == nil {
				t.silent = map[string]time.Time{}
			}
			t.silent[base] = time.Now()
		}
	}()
	limit := t.client.cfg.AttemptTimeout
	if cl.brisk {
		limit = min(limit, briskAttempt)
	}
	limit = min(limit+cl.hold+cl.slow+cl.backlog, time.Until(t.giveUp))
	if cl.deadline > 0 && cl.upload == nil {
		limit = min(limit, cl.deadline)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(limit, func() { cancel(errSlow) })
	done := func() { timer.Stop(); cancel(nil) }
	if len(t.others) > 1 || t.isImpatient() {
		var stop func() bool
		ctx, stop = t.skipIfUnreachable(ctx, base, cancel)
		defer stop()
	}

	if t.slowDials[base] >= quickDials {
		ctx = context.WithValue(ctx, handshakeTimeoutKey{}, queuedHandshakeTimeout)
	} else if cl.backlog > 0 && ctx.Value(handshakeTimeoutKey{}) == nil {
		ctx = context.WithValue(ctx, handshakeTimeoutKey{}, min(cl.backlog, queuedHandshakeTimeout)+dialTimeout)
	}
	var sent atomic.Bool
	var connected time.Time
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) {
			connected = time.Now()
			signalConnected(ctx)
		},
		WroteHeaders: func() { sent.Store(true) },
	})
	req, asked, err := t.request(traced, base, bearer)
	if err != nil {
		done()
		return result{err: err}, ""
	}
	var up *upload
	if cl.upload != nil {
		up = &upload{message: cl.upload, timer: timer, stall: t.client.cfg.AttemptTimeout, deadline: cl.deadline}
		req, limit = up.attach(req), cl.deadline
	}
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline))
	}
	if t.load != nil && limit < defaultSign { // otherwise the node's own limit is short enough
		req.Header.Set(wire.HeaderTimeoutMS, strconv.FormatInt(max(limit.Milliseconds(), 1), 10))
	}
	started := time.Now()
	resp, err := t.client.http.Do(req)
	if err != nil {
		defer done() // after lost has read the cause
		t.uncertain = t.uncertain || sent.Load()
		if !sent.Load() && (errors.Is(err, context.DeadlineExceeded) || errors.Is(context.Cause(ctx), errSlow)) {
			if t.slowDials == nil {
				t.slowDials = map[string]int{}
			}
			t.slowDials[base]++
		}
		if up != nil && up.completedAt().IsZero() && errors.Is(context.Cause(ctx), errSlow) {
			return result{err: fmt.Errorf("the upload stalled: %w", errSlow), retry: true}, ""
		}
		return t.unanswered(ctx, err), ""
	}
	if up != nil {
		started = cmp.Or(up.completedAt(), started)
	}
	if !cl.public {
		t.client.noteResponse(base, resp.Header)
	}
	if cl.raw && resp.StatusCode == http.StatusOK && timer.Stop() {
		t.logSuccess(ctx, base, resp.Header, time.Since(started))
		return result{base: base, answered: true, stream: &stream{resp.Body, resp.Header, done}}, ""
	}
	defer done()
	defer resp.Body.Close()
	r, redirect = t.answer(ctx, base, resp, asked, started)
	r.took = time.Since(connected)
	if r.err == nil && redirect == "" {
		t.logSuccess(ctx, base, resp.Header, time.Since(started))
	}
	return r, redirect
}

// logSuccess logs what a user needs to find the request in the logs of the nodes. After forwarding,
// the node that responded differs from the one that was called.
func (t *attempts) logSuccess(ctx context.Context, base string, h http.Header, took time.Duration) {
	if !t.client.log.Enabled(ctx, slog.LevelDebug) {
		return
	}
	t.client.log.DebugContext(ctx, "attempt succeeded", "node", base, "request_id", cmp.Or(t.call.requestID, h.Get(wire.HeaderRequestID)),
		"served_by", h.Get(wire.HeaderNode), "method", t.call.method, "path", userinput.Redact(t.call.path), "took", took.Round(100*time.Microsecond))
}

// unanswered handles an attempt without an answer. If the caller has given up, the call ends;
// otherwise another node may answer.
func (t *attempts) unanswered(ctx context.Context, err error) result {
	cause := context.Cause(ctx)
	skip, skipped := errors.AsType[*skipError](cause)
	switch {
	case skipped:
		return result{err: skip, retry: true}
	case errors.Is(cause, errNoneAccepts):
		return result{err: errNoneAccepts, retry: true}
	case errors.Is(cause, errSlow) && t.call.deadline > 0:
		return result{err: ErrLate, retry: true, answered: true}
	case errors.Is(cause, errSlow):
		return result{err: errSlow, retry: true}
	case cause != nil:
		return result{err: cause}
	}
	return result{err: err, retry: true}
}

func (t *attempts) answer(ctx context.Context, base string, resp *http.Response, asked anchor, started time.Time) (result, string) {
	cl := t.call
	switch resp.StatusCode {
	case http.StatusTemporaryRedirect, http.StatusPermanentRedirect:
		to, err := redirectBase(base, resp)
		if err != nil {
			return result{err: err, retry: true, answered: true}, ""
		}
		if cl.public {
			return result{err: errors.New("redirected from a public listener: not followed"), retry: true, answered: true}, ""
		}
		if cl.pinned != "" {
			return result{err: wire.Errorf(wire.NotLeader, "%s is not the leader", base), answered: true}, ""
		}
		return result{signers: signersOf(resp.Header)}, to
	}
	if resp.StatusCode == http.StatusNotModified && cl.public && cl.hold > 0 {
		return result{err: errNotModified, answered: true}, ""
	}
	if resp.StatusCode/100 != 2 {
		return t.refusal(resp, asked), ""
	}
	limit := cmp.Or(cl.maxBytes, wire.MaxAnswerBytes)
	b, err := io.ReadAll(io.LimitReader(resp.Body, int64(limit)+1))
	switch {
	case err != nil:
		t.uncertain = true
		return t.unanswered(ctx, fmt.Errorf("read the answer: %w", err)), ""
	case len(b) > limit:
		t.uncertain = true
		return result{err: fmt.Errorf("the answer has more than %d bytes: ask for less with a limit", limit)}, ""
	case cl.deadline > 0 && elapsed(started, time.Now()) > cl.deadline:
		return result{err: ErrLate, retry: true, answered: true}, ""
	}
	if cl.check != nil {
		err := cl.check(b, asked)
		if err == nil && cl.unsigned {
			err = t.client.observe(resp.Header, asked, cl.read)
		}
		if err != nil {
			return result{err: err, retry: !final(err), answered: true}, ""
		}
	} else if err := t.client.observe(resp.Header, asked, cl.read); err != nil {
		if !cl.mutation || !errors.Is(err, ErrEpoch) || missedRecovery(err) {
			t.uncertain = t.uncertain || cl.mutation
			return result{err: err, retry: errors.Is(err, ErrWentBack), answered: true}, ""
		}
		// The call has succeeded: revocations skip the epoch check.
		t.client.acceptRecovery(err)
	}
	if err := decodeAnswer(resp, b, t.out); err != nil {
		t.uncertain = true
		return result{err: err}, ""
	}
	if ch, ok := t.out.(*wire.Challenge); ok && ch.SignedToken != nil {
		if err := t.client.checkCluster(resp.TLS, ch.SignedToken.Cluster); err != nil {
			return result{err: err}, ""
		}
	}
	if elapsed(started, time.Now()) > t.client.cfg.SignDeadline && discardUnstored(t.out) {
		return result{err: ErrLate, retry: true, answered: true}, ""
	}
	if cl.answer != nil {
		cl.answer(base, resp.Header)
	}
	if t.client.cfg.OnAnswer != nil {
		t.client.cfg.OnAnswer(base, resp.Header)
	}
	return result{base: base, answered: true}, ""
}

// decodeAnswer decodes a successful answer into out: JSON, or the bytes for a *[]byte. It
// ignores unknown fields, because newer servers add some.
func decodeAnswer(resp *http.Response, b []byte, out any) error {
	switch o := out.(type) {
	case nil:
		return nil
	case *[]byte:
		*o = b
		return nil
	}
	if err := json.Unmarshal(b, out); err != nil {
		return fmt.Errorf("read the answer of %s: %w", resp.Request.URL.Host, err)
	}
	return nil
}

// refusal reads an error object and decides whether to ask another node.
func (t *attempts) refusal(resp *http.Response, asked anchor) result {
	e := wire.ReadError(resp.StatusCode, resp.Body)
	if e.RequestID == "" {
		e.RequestID = t.call.requestID
	}
	if t.call.public {
		// The error is not signed, so it does not change the anchor, and another node may say
		// something else.
		return result{err: e, retry: resp.StatusCode != http.StatusBadRequest, answered: true, after: retryAfter(resp)}
	}
	if e.Signing != nil {
		if err := t.client.checkCluster(resp.TLS, e.Signing.Cluster); err != nil {
			return result{err: err}
		}
	}
	switch {
	case e.Code == wire.OutcomeUnknown, e.Code == wire.Internal,
		resp.StatusCode == http.StatusBadGateway, resp.StatusCode == http.StatusGatewayTimeout:
		t.uncertain = true
	case e.Code == wire.EpochChanged:
		// Without this condition, the caller's own position is of another epoch.
		if e.Position != nil && e.Position.Epoch != asked.epoch {
			return result{err: &EpochChanged{Was: asked.epoch, Now: e.Position.Epoch}}
		}
	}
	if asked.epoch != 0 || !e.Retryable { // a node that cannot serve may be replaying an old epoch
		if err := t.client.observe(resp.Header, asked, false); err != nil {
			return result{err: err}
		}
	}
	// The server has already repeated the planning of a change that conflicts, so a further
	// attempt is up to the caller. For a signature, a conflict means that the key changed and
	// nothing was released: ask again.
	changing := t.call.deadline == 0
	retry := e.Retryable && !(e.Code == wire.Conflict && changing) && e.Code != wire.CheckpointStale &&
		e.Code != wire.RecoveryUnconfirmed && // it lasts until an admin acts
		!(t.call.pinned != "" && e.Code == wire.InstanceNotHere)
	return result{err: e, retry: retry, answered: true, after: retryAfter(resp), signers: signersOf(resp.Header)}
}

func retryAfter(resp *http.Response) time.Duration {
	s, err := strconv.Atoi(resp.Header.Get("Retry-After"))
	if err != nil || s < 0 {
		return 0
	}
	return time.Duration(s) * time.Second
}

// redirectBase takes only the address from a redirect and keeps path and query. It never goes
// from https to http.
func redirectBase(from string, resp *http.Response) (string, error) {
	u, err := url.Parse(resp.Header.Get("Location"))
	if err != nil || u.Host == "" {
		return "", wire.Errorf(wire.NotLeader, "redirected to no address")
	}
	base, err := baseURL(u.Scheme + "://" + u.Host)
	if err != nil {
		return "", err
	}
	if was, err := url.Parse(from); err != nil || was.Scheme != u.Scheme {
		return "", wire.Errorf(wire.NotLeader, "redirected from %s to %s: refused", from, base)
	}
	return base, nil
}

// elapsed returns the longer of monotonic and wall time. Go's monotonic clock stops while the
// machine sleeps, the wall clock does not.
func elapsed(from, to time.Time) time.Duration {
	return max(to.Sub(from), to.Round(0).Sub(from.Round(0)))
}

// stream is the body of a raw answer; closing it ends the request.
type stream struct {
	io.ReadCloser
	header http.Header
	done   func()
}

func (s *stream) Close() error {
	defer s.done()
	return s.ReadCloser.Close()
}

// discardUnstored clears a late response if it is an unstored certificate, which has the same
// deadline as a signature. It reports whether it did.
func discardUnstored(response any) bool {
	switch r := response.(type) {
	case *wire.IssuedCertificate:
		if r.Unstored {
			*r = wire.IssuedCertificate{}
			return true
		}
	case *wire.SSHCertificate:
		if r.Unstored {
			*r = wire.SSHCertificate{}
			return true
		}
	}
	return false
}
