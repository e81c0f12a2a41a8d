package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// deadRounds is the number of attempts over all nodes after which the client gives up, if no
// node has answered anything that waiting could change.
const deadRounds = 4

// do carries out a call. It asks all nodes, round after round, until one gives a final
// answer, the time is up, or no node can be reached.
func (c *Client) do(ctx context.Context, cl *call, out any) (io.ReadCloser, error) {
	if strings.HasSuffix(cl.path, "/") { // the server would drop the slash and serve the whole collection
		return nil, wire.Errorf(wire.NotFound, "the name after %s is empty", cl.path)
	}
	if !cl.public && strings.HasPrefix(strings.ToLower(cl.pinned), "http:") {
		// The address may be one that a node advertises, and must not turn off TLS.
		if _, err := baseURL(cl.pinned); err != nil {
			return nil, err
		}
	}
	var body []byte
	if cl.body != nil {
		var err error
		if body, err = encode(cl.body); err != nil {
			return nil, err
		}
	}
	if (cl.mutation || cl.deadline > 0) && cl.requestID == "" {
		cl.requestID = NewRequestID()
	}
	c.applyDefaults(cl)
	t := c.newAttempts(cl)
	t.body, t.out, t.giveUp = body, out, t.giveUp.Add(cl.hold)
	if cl.target.path != "" {
		cl.target.pinned = cl.pinned
		t.load = c.workload.target(cl.target)
	}
	var pauses pauses
	for dead := 0; ; {
		last, round := t.round(ctx)
		switch {
		case last.err == nil:
			return last.stream, nil
		case !last.retry:
			return nil, t.finalError(last.err)
		case round == nil:
			return nil, t.noAnswerError(ctx)
		}
		answered := slices.ContainsFunc(round, func(r result) bool { return r.answered && waitingMayHelp(r) })
		if t.findNodes(ctx, round) && time.Now().Before(t.giveUp) {
			continue
		}
		if dead++; answered {
			dead = 0
		}
		limited := t.patienceApplies()
		left := cl.patience - time.Since(t.began)
		pause := pauses.next(round)
		if limited { // a longer pause would use the time that the caller has kept for its next request
			pause = min(pause, left)
		}
		if (limited && left <= 0) || dead == deadRounds || !t.sleep(ctx, pause) {
			return nil, t.noAnswerError(ctx)
		}
	}
}

// patienceApplies reports whether the call has a limit for finding a leader, and a node has lacked one.
func (t *attempts) patienceApplies() bool {
	code := wire.CodeOf(t.refused)
	return t.call.patience > 0 && (code == wire.NotLeader || code == wire.IsStale || code == wire.Behind)
}

// round tries the nodes until one gives a final response, and returns the last result. If none
// does, failed has the results of all attempts; it is nil if there was no time for any.
func (t *attempts) round(ctx context.Context) (last result, failed []result) {
	c, cl := t.client, t.call
	if t.load != nil {
		deadline := t.giveUp
		if d, ok := ctx.Deadline(); ok && d.Before(deadline) {
			deadline = d
		}
		if !t.load.limiter.enter(ctx, deadline) {
			if t.last == nil {
				t.last = errQueued()
				t.tried = append(t.tried, reason(t.last))
			}
			return result{err: t.last, retry: true}, nil
		}
		defer func() { t.load.limiter.leave(last, failed) }()
	}
	bases, detour := c.order(cl)
	bases = t.withoutSilent(bases)
	preferred := bases[0]
	for i, planned := 0, len(bases); i < len(bases); i++ {
		candidates := bases[i:]
		if i < planned {
			candidates = bases[i:planned]
		}
		var skipped bool
		last, skipped = t.tryFirstReachable(ctx, candidates, i < planned && !detour)
		if last.err == nil {
			if i > 0 || skipped || bases[i] == preferred {
				c.prefer(bases[i], last.base)
			}
			if i >= planned {
				c.setDetour(cl.path, bases[i])
			}
		}
		if last.err == nil || !last.retry {
			return last, nil
		}
		failed = append(failed, last)
		if i == 0 {
			c.setDetour(cl.path, "")
		}
		if i < planned && cl.pinned == "" {
			for _, other := range last.signers {
				c.setReferrer(other, bases[i])
			}
			bases = appendNew(bases, last.signers...)
		}
		if errors.Is(last.err, errNoneAccepts) {
			i = max(i, planned-1) // all of them were dialed
		}
	}
	return last, failed
}

// tryFirstReachable tries the first of bases, or with spread the least loaded signer. If that node accepts
// no connection, it skips to one that does. It moves the node that it has tried to the front.
func (t *attempts) tryFirstReachable(ctx context.Context, bases []string, spread bool) (r result, skipped bool) {
	if t.call.stays {
		return t.tryUntilAdmitted(ctx, bases[0]), false
	}
	try := func(bases []string) result {
		if t.load == nil {
			return t.try(ctx, bases[0])
		}
		return t.trySigner(ctx, bases)
	}
	t.others = slices.Clone(bases)
	if spread {
		r = try(bases)
	} else {
		r = try(bases[:1])
	}
	skip, skipped := errors.AsType[*skipError](r.err)
	if !skipped {
		return r, false
	}
	moveToFront(bases, skip.next)
	return try(bases[:1]), true
}

// applyDefaults applies the defaults of the configuration to a read.
func (c *Client) applyDefaults(cl *call) {
	if cl.mutation || cl.deadline > 0 || cl.public {
		return
	}
	if cl.patience == 0 && cl.hold == 0 {
		cl.patience = c.cfg.Patience
	}
	if c.cfg.Stale && cl.header.Get(wire.HeaderConsistency) == "" {
		Consistency(wire.Stale)(cl)
		cl.read = false
	}
}

// waitingMayHelp reports whether waiting may help. It does not if the node lacks the instance,
// its token refused the PIN, or an admin has to import the CA certificate.
func waitingMayHelp(r result) bool {
	code := wire.CodeOf(r.err)
	if code == wire.NoCACertificate {
		return r.after < time.Minute
	}
	return code != wire.InstanceNotHere && code != wire.KeystoreLocked
}

// cannotSign reports whether a node could not sign for a reason that concerns all keys.
func cannotSign(err error) bool {
	switch wire.CodeOf(err) {
	case wire.NoLease, wire.KeystoreLocked, wire.KeystoreUnavailable, wire.Stopping:
		return true
	}
	return errors.Is(err, ErrLate)
}

// order returns the base URLs in the order in which to try them, and whether the first is a detour.
func (c *Client) order(cl *call) (bases []string, isDetour bool) {
	if cl.pinned != "" {
		return []string{cl.pinned}, false
	}
	c.mu.Lock()
	list, leader, detour := slices.Clone(c.nodes), c.leader, c.detourFor(cl.path)
	c.mu.Unlock()
	c.trips.sort(list)
	first := cl.first
	if cl.mutation {
		first = leader
	}
	first = cmp.Or(detour, first)
	if first != "" {
		list = slices.DeleteFunc(list, func(s string) bool { return s == first })
		list = slices.Insert(list, 0, first)
	}
	return list, detour != ""
}

// prefer moves the node that answered to the front, where it stays until the nodes'
// distances are known, and remembers the leader if a redirect led to it.
func (c *Client) prefer(asked, answered string) {
	c.trips.worked(asked)
	c.mu.Lock()
	defer c.mu.Unlock()
	if asked != answered {
		c.leader = answered
	}
	moveToFront(c.nodes, asked)
}

func moveToFront(list []string, first string) {
	if i := slices.Index(list, first); i > 0 {
		copy(list[1:i+1], list[:i])
		list[0] = first
	}
}

func (c *Client) forgetLeader(base string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leader == base {
		c.leader = ""
	}
}

// attempts is one call with all its attempts.
type attempts struct {
	client    *Client
	call      *call
	load      *targetLoad // nil unless the call signs
	body      []byte
	out       any
	began     time.Time
	giveUp    time.Time
	view      *memberView // when the last round began
	refreshed time.Time   // when the call last waited for the member list
	tried     []string
	untrusted []string             // nodes whose certificate did not verify at their last attempt
	foreign   bool                 // a server belongs to a different cluster
	misdated  bool                 // a certificate was outside its validity period
	behind    bool                 // a node has not reached the client's position
	silent    map[string]time.Time // when a node gave no answer in time
	slowDials map[string]int       // by base URL, the attempts that timed out while connecting
	followed  map[referral]bool
	others    []string // the nodes to which the next attempt may skip, and its own
	last      error
	refused   error // the last error that a node answered; it says more than a connection error
	uncertain bool  // an attempt without an answer may have been carried out
}

func (c *Client) newAttempts(cl *call) *attempts {
	now := time.Now()
	return &attempts{client: c, call: cl, began: now, giveUp: now.Add(c.cfg.Timeout + cl.backlog), view: c.view.Load()}
}

// result of one attempt.
type result struct {
	err      error
	retry    bool          // another node, or the same one later, may succeed
	answered bool          // the node can be reached
	took     time.Duration // without connecting
	after    time.Duration // how long the node asked to wait
	base     string        // the node that answered, perhaps after a redirect
	stream   io.ReadCloser // for raw calls
	signers  []string      // base URLs of nodes that can serve the request instead
}

// try asks one node, and the leader if the node redirects to it.
func (t *attempts) try(ctx context.Context, base string) result {
	r, to := t.attempt(ctx, base)
	t.others = nil // no other node can replace the leader, and a round skips once for each turn
	if to != "" {
		connected := r.signers // listed by a node that may not reach the leader itself
		if !t.follows(referral{base, to}) {
			r = result{err: wire.Errorf(wire.NotLeader, "redirected to the leader at %s, which does not answer", to), retry: true}
		} else if r, to = t.attempt(ctx, to); to != "" {
			r = result{err: wire.Errorf(wire.NotLeader, "redirected twice: the leader is changing"), retry: true}
		}
		r.answered = true // the node itself answered; a new leader will follow the one that is gone
		r.signers = appendNew(r.signers, connected...)
	}
	if r.err != nil && !errors.Is(r.err, errNotModified) {
		if r.retry && (!r.answered || t.call.deadline > 0 && cannotSign(r.err)) {
			t.client.trips.failed(base)
		}
		t.last = r.err
		if wire.CodeOf(r.err) != "" || errors.Is(r.err, ErrWentBack) || t.refused == nil && errors.Is(r.err, ErrLate) {
			t.refused = r.err
		}
		t.client.forgetLeader(base)
		t.tried = append(t.tried, strings.TrimPrefix(strings.TrimPrefix(base, "https://"), "http://")+": "+reason(r.err))
		t.untrusted = slices.DeleteFunc(t.untrusted, func(node string) bool { return node == base })
		if errors.Is(r.err, errUntrustedCertificate) {
			t.untrusted = append(t.untrusted, base)
		}
		t.behind = t.behind || refusesPosition(r.err)
		t.foreign = t.foreign || errors.Is(r.err, errDifferentCluster)
		t.misdated = t.misdated || errors.Is(r.err, errOutsideValidity)
		t.client.log.DebugContext(ctx, "attempt failed", "node", base, "request_id", t.call.requestID, "retry", r.retry, "err", userinput.Redact(r.err.Error()))
	}
	return r
}

// silentFor is how long a call leaves out a node that gave no answer in time. An election
// takes about as long.
const silentFor = 3 * time.Second

func (t *attempts) isSilent(base string) bool {
	at, noted := t.silent[base]
	return noted && time.Since(at) < silentFor
}

// withoutSilent leaves out the nodes that have just given no answer in time, unless there are no
// others. Each of them would delay the call by a whole attempt.
func (t *attempts) withoutSilent(list []string) []string {
	out := slices.DeleteFunc(slices.Clone(list), t.isSilent)
	if len(out) == 0 {
		return list
	}
	return out
}

// finalError returns the error of a call that ended with a refusal, or because the caller gave
// up. If an attempt may have been carried out and the refusal does not exclude it, the outcome
// is unknown.
func (t *attempts) finalError(err error) error {
	late, why := err == context.DeadlineExceeded, err
	if t.refused != nil && t.refused != err { // it says more than that the time was up
		why = errors.Join(err, t.refused)
	}
	switch wire.CodeOf(err) {
	case wire.Unauthenticated, wire.Denied, wire.StaleRequestID, wire.Internal, "":
		if t.uncertain && t.call.mutation {
			return &OutcomeUnknown{RequestID: t.call.requestID, Err: why}
		}
	}
	if late { // and nothing that was sent can have been carried out
		return t.unavailable(why)
	}
	return err
}

// noAnswerError returns the error of a call without a final answer.
func (t *attempts) noAnswerError(ctx context.Context) error {
	err := t.last
	if t.refused != nil {
		err = t.refused
	}
	if ctx.Err() != nil {
		err = errors.Join(ctx.Err(), err)
	}
	if t.uncertain && t.call.mutation {
		return &OutcomeUnknown{RequestID: t.call.requestID, Err: err}
	}
	return t.unavailable(err)
}

func (t *attempts) unavailable(err error) *Unavailable {
	// ErrLate can also follow a connection attempt that timed out.
	reached := t.refused != nil && !errors.Is(t.refused, ErrLate) || len(t.untrusted) > 0 || t.misdated
	return &Unavailable{Tried: lastOf(t.tried), Err: err, UntrustedCertificate: len(t.untrusted) > 0, DifferentCluster: t.foreign, OutsideValidity: t.misdated,
		RequestID: t.call.requestID, positionRefused: t.behind, mayNeedProxy: t.client.ignoresProxy && !reached}
}

const maxTried = 8 // the last few attempts say enough

// lastOf returns the last attempt at each of the nodes that were tried last.
func lastOf(tried []string) (out []string) {
	for i := len(tried) - 1; i >= 0 && len(out) < maxTried; i-- {
		node, _, _ := strings.Cut(tried[i], ": ")
		if !slices.ContainsFunc(out, func(later string) bool { return strings.HasPrefix(later, node+": ") }) {
			out = append(out, tried[i])
		}
	}
	slices.Reverse(out)
	return out
}

// sleep waits for about pause, with a random difference so that callers do not return at the
// same time. It returns false if the time is up.
func (t *attempts) sleep(ctx context.Context, pause time.Duration) bool {
	pause = pause/2 + rand.N(pause)
	return !time.Now().Add(pause).After(t.giveUp) && wait(ctx, pause) == nil
}

func (t *attempts) request(ctx context.Context, base string, bearer Bearer) (*http.Request, anchor, error) {
	cl, c := t.call, t.client
	u := base + cl.path
	if len(cl.query) > 0 {
		u += "?" + cl.query.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, cl.method, u, bytes.NewReader(t.body))
	if err != nil {
		return nil, anchor{}, fmt.Errorf("make the request: %w", err)
	}
	maps.Copy(req.Header, cl.header)
	if t.body != nil {
		req.Header.Set("Content-Type", wire.TypeJSON)
	} else {
		req.Body = http.NoBody
	}
	if cl.requestID != "" {
		req.Header.Set(wire.HeaderRequestID, cl.requestID)
	}
	bearer.setHeaders(req.Header)
	var asked anchor
	if !cl.stale {
		c.mu.Lock()
		asked = c.anchor
		c.mu.Unlock()
		if !cl.bare {
			asked.stamp(req.Header)
		}
	}
	return req, asked, nil
}

// reason returns a short form of an error for a list of attempts.
func reason(err error) string {
	if refused, ok := errors.AsType[*wire.Error](err); ok {
		return refused.Message
	}
	s := err.Error()
	if i := strings.LastIndex(s, `": `); i >= 0 { // net/http repeats method and URL
		s = s[i+3:]
	}
	if strings.HasSuffix(s, context.DeadlineExceeded.Error()) {
		return errSlow.Error()
	}
	return s
}
