package client

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// maxLongPoll stays below the timeouts of 50 and 60 s that many proxies have.
const maxLongPoll = 45 * time.Second

// longPollGrace is how late the response to a long poll may be before the connection counts as dead.
const longPollGrace = 3 * time.Second

var (
	// errNotModified ends a long poll whose resource has not changed.
	errNotModified = errors.New("not modified")
	// errNoLongPoll means that a full node or a cache has responded without waiting.
	errNoLongPoll = errors.New("the server does not wait for changes")
)

// longPoll requests a public resource once its entity tag differs from etag. It returns nil if
// cl.check has accepted a response, and errNotModified if the deadline has passed without a change.
func (c *Client) longPoll(ctx context.Context, cl *call, nodes []string, etag string, deadline time.Time) error {
	cl.header.Set("If-None-Match", etag)
	err, held := errNoLongPoll, false
	for len(nodes) > 0 && time.Now().Before(deadline) {
		began := time.Now()
		cl.hold = min(time.Until(deadline).Truncate(time.Second)+time.Second, maxLongPoll)
		cl.header.Set("Prefer", fmt.Sprintf("wait=%d; etag=%s", cl.hold/time.Second, etag))
		cl.backlog = c.pollBacklog()
		t := c.newAttempts(cl)
		t.giveUp = began.Add(cl.hold + longPollGrace + cl.backlog)
		r := t.try(ctx, nodes[0])
		waited := time.Since(began)
		held = held || waited > time.Second // if so, the next node may only lack a quorum
		if err = r.err; errors.Is(err, errNotModified) {
			if waited >= cl.hold*9/10 { // the node's clock may run faster
				continue
			}
			if err = errNoLongPoll; held {
				err = errors.New("the node has stopped waiting")
			}
		} else if !r.retry || errors.Is(err, errNoLongPoll) {
			return err
		}
		// A node that stops releases all its verifiers at once. Spread their new connections.
		pause := r.after + rand.N(max(min(waited, time.Until(deadline), defaultLook), 1))
		if nodes = nodes[1:]; len(nodes) == 0 || time.Until(deadline) < pause+dialTimeout {
			break // another attempt could delay the caller's poll
		}
		if err := wait(ctx, pause); err != nil {
			return err
		}
	}
	return err
}

// getPublic tries each node once, until cl.check has accepted a response.
func (c *Client) getPublic(ctx context.Context, cl *call, nodes []string) error {
	if len(nodes) == 0 {
		return errors.New("no public listener uses TLS")
	}
	t := c.newAttempts(cl)
	for _, base := range nodes {
		if r := t.try(ctx, base); !r.retry {
			return r.err
		}
	}
	return t.noAnswerError(ctx)
}

func newPublicCall(path string) *call {
	cl := newCall(http.MethodGet, path, nil)
	cl.public, cl.read = true, true
	return cl
}

// A taggedTrustSet is a verified trust set with its entity tag, if the response had one.
type taggedTrustSet struct {
	*wire.TrustSetClaims
	etag string
}

func (c *Client) pollTrustSet(ctx context.Context, key string) (set taggedTrustSet, err error) {
	backlog := func(cl *call) { cl.backlog = c.pollBacklog() }
	_, set.TrustSetClaims, err = c.TrustSet(ctx, key, backlog, OnAnswer(func(_ string, h http.Header) { set.etag = h.Get("ETag") }))
	return set, err
}

// WatchTrustSet calls use with the result of each poll of a key's trust set, and in between as soon
// as the set changes. It polls like a Follower, but confirms nothing and needs no credential.
// It returns when ctx ends. If every is not positive, the interval is 10 s.
func (c *Client) WatchTrustSet(ctx context.Context, key string, every time.Duration, use func(*wire.TrustSetClaims, error)) {
	c.watchTrustSet(ctx, key, every, func(u trustSetUpdate) { use(u.claims, u.err) })
}

// A trustSetUpdate is the result of a poll, or a change that a node has announced.
type trustSetUpdate struct {
	claims *wire.TrustSetClaims
	err    error
	polled bool // the request had a nonce, so claims is the newest set
}

func (c *Client) watchTrustSet(ctx context.Context, key string, every time.Duration, use func(trustSetUpdate)) {
	if every <= 0 {
		every = defaultLook
	}
	c.trips.markVerifier()
	// If a fleet abandoned its queued handshakes, each retry would add to the queue.
	ctx = context.WithValue(ctx, handshakeTimeoutKey{}, queuedHandshakeTimeout)
	var digest string
	deliver := func(u trustSetUpdate) {
		if u.err == nil {
			if digest != "" && digest != u.claims.Digest {
				c.trustSetChanged.Store(new(time.Now()))
			}
			digest = u.claims.Digest
		}
		use(u)
	}
	for {
		last, err := c.pollTrustSet(ctx, key)
		if ctx.Err() != nil {
			return
		}
		deliver(trustSetUpdate{claims: last.TrustSetClaims, err: err, polled: true})
		poll := nextPoll(every)
		for err == nil && every >= time.Second && last.etag != "" && time.Now().Before(poll) {
			if last, err = c.awaitTrustSet(ctx, key, last, poll); err == nil {
				deliver(trustSetUpdate{claims: last.TrustSetClaims})
			}
		}
		if err != nil && !errors.Is(err, errNotModified) {
			c.log.DebugContext(ctx, "cannot wait for a change of the trust set; polling instead", "key", key, "err", err)
		}
		if err != nil && !errors.Is(err, errNoLongPoll) {
			poll = retrySoon(poll)
		}
		_ = wait(ctx, time.Until(poll)) // the loop checks ctx
	}
}

// awaitTrustSet returns the next trust set after last. The request has no nonce, so that the node signs
// one response for all verifiers. Its position proves that it is newer than last, but not that it is
// the newest; the caller must continue to poll.
func (c *Client) awaitTrustSet(ctx context.Context, key string, last taggedTrustSet, deadline time.Time) (next taggedTrustSet, err error) {
	cl := newPublicCall(wire.Path(wire.PathTrustSet, key))
	nodes, err := c.publicNodes(ctx, cl)
	if err != nil {
		return next, err
	}
	cl.answer = func(_ string, h http.Header) { next.etag = h.Get("ETag") }
	cl.check = func(body []byte, asked anchor) error {
		view, err := c.statusView(ctx, false)
		if err != nil {
			return err
		}
		_, claims, err := VerifyTrustSet(string(body), Expect{Roots: view.roots, view: view, lastSigner: &c.lastSigner, Cluster: c.cfg.Cluster,
			Subject: wire.TrustSetSubject(key), Epoch: last.Position.Epoch, Index: max(asked.index, last.Position.Index), Skew: c.cfg.Skew})
		if err != nil {
			return err
		}
		if claims.Digest == last.Digest && claims.NextAlgorithmOf == last.NextAlgorithmOf {
			return errNoLongPoll
		}
		c.Anchor(claims.Position.Epoch, claims.Position.Index)
		next.TrustSetClaims = claims
		return nil
	}
	err = c.longPoll(ctx, cl, nodes, last.etag, deadline)
	return next, err
}

// WaitForKRL returns the OpenSSH revocation list of a key as soon as it differs from current, or
// current if it is unchanged after timeout, rounded up to whole seconds. If current is nil, it returns
// the list without waiting.
//
// A KRL is not signed, so this uses TLS unless the API is plain HTTP on loopback too. It fails if no
// node can wait for changes. The caller should then poll with Export.
func (c *Client) WaitForKRL(ctx context.Context, key string, current []byte, timeout time.Duration) ([]byte, error) {
	cl, deadline := newPublicCall(wire.Path(wire.PathKRL, key)), time.Now().Add(timeout)
	nodes, err := c.publicNodes(ctx, cl)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(c.configured, func(api string) bool { return strings.HasPrefix(api, "https://") }) {
		for i, base := range nodes { // the public port also accepts TLS
			nodes[i] = strings.Replace(base, "http://", "https://", 1)
		}
	}
	nodes = slices.DeleteFunc(nodes, func(base string) bool {
		_, notLoopback := baseURL(base)
		return !strings.HasPrefix(base, "https://") && notLoopback != nil
	})
	cl.unsigned = true
	var list []byte
	cl.check = func(body []byte, _ anchor) error {
		if slices.Equal(body, current) {
			return errNoLongPoll
		}
		if !strings.HasPrefix(string(body), "SSHKRL\n\x00") {
			return errors.New("the response is not an OpenSSH revocation list")
		}
		list = body
		return nil
	}
	if current == nil {
		err = c.getPublic(ctx, cl, nodes)
		if c.dropFalsePosition(ctx, key, err) {
			err = c.getPublic(ctx, cl, nodes)
		}
	} else {
		err = c.longPoll(ctx, cl, nodes, fmt.Sprintf(`"sha256:%x"`, sha256.Sum256(current)), deadline)
	}
	if errors.Is(err, errNotModified) {
		return current, nil
	}
	if err != nil {
		return nil, fmt.Errorf("wait for the revocation list of %s: %w", key, err)
	}
	return list, nil
}
