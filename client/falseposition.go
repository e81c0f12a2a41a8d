package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// One node's response is enough to raise the client's position. A compromised node could therefore stop a
// verifier from accepting the trust set that revokes the node's own keys, even after its removal.

// freshnessBound is how old the state behind a trust set can be, unless the request allows more.
const freshnessBound = 5 * time.Second

func (a anchor) compare(b anchor) int {
	return cmp.Or(cmp.Compare(a.epoch, b.epoch), cmp.Compare(a.index, b.index))
}

// dropFalsePosition replaces the client's position if that has caused err, and a majority of the
// voters proves that the cluster has not reached it. It reports whether the caller should retry.
func (c *Client) dropFalsePosition(ctx context.Context, key string, err error) bool {
	failure, ok := errors.AsType[*Unavailable](err)
	if !ok || !failure.positionRefused {
		return false
	}
	epoch, index := c.Seen()
	seen := anchor{epoch, index}
	_ = c.RefreshMembers(ctx) // after a failure, the known voters decide
	view, err := c.statusView(ctx, true)
	if err != nil {
		return false
	}
	first := c.pollVoters(ctx, view, key)
	if _, ok := c.contradiction(first, seen); !ok {
		return false
	}
	// The nodes may only lag. After this pause, a fresh state has every entry that existed before it.
	if wait(ctx, freshnessBound+time.Second) != nil {
		return false
	}
	second := c.pollVoters(ctx, view, key)
	for i := range second {
		// Without TLS, the network can relax the bound, so require a new contact with a quorum.
		if first[i].ca == nil || second[i].asOf.Sub(first[i].asOf) < time.Second {
			second[i] = positionVote{}
		}
	}
	actual, ok := c.contradiction(second, seen)
	if !ok {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.anchor == seen {
		c.anchor = actual
		c.log.ErrorContext(ctx, "dropped a log position that a majority of the voters contradicts; a node is faulty, or the cluster was rolled back",
			"seen", wire.EventID(seen.epoch, seen.index), "actual", wire.EventID(actual.epoch, actual.index))
	}
	return true
}

// refusesPosition reports whether a node's response is an error because of the client's position.
func refusesPosition(err error) bool {
	code := wire.CodeOf(err)
	return code == wire.Behind || code == wire.EpochChanged || errors.Is(err, ErrWentBack) || missedRecovery(err)
}

// contradiction returns the highest position that a majority has reached, if enough voters are before
// seen. An epoch takes all of them, because a recovery can leave the former majority running.
func (c *Client) contradiction(votes []positionVote, seen anchor) (actual anchor, ok bool) {
	var positions []anchor
	for _, vote := range votes {
		if vote.ca != nil && vote.position.compare(seen) < 0 {
			positions = append(positions, vote.position)
		}
	}
	majority := len(votes)/2 + 1
	if len(positions) < majority {
		return actual, false
	}
	slices.SortFunc(positions, anchor.compare)
	actual = positions[len(positions)-majority]
	if actual.epoch == seen.epoch {
		return actual, true
	}
	return actual, len(positions) == len(votes) && c.cfg.OnRecovery != nil
}

// pollVoters returns one vote for each voter of view. It identifies them by their CAs, because a
// node's CA can certify any node ID.
func (c *Client) pollVoters(ctx context.Context, view *memberView, key string) []positionVote {
	votes := make([]positionVote, len(view.voters))
	nodes, err := c.PublicAddrs(ctx)
	if err != nil {
		return votes
	}
	scheme, _, _ := strings.Cut(nodes[0], "://")
	nodes = appendNew(nodes, view.publicURLs(scheme)...)
	responses := make([]positionVote, len(nodes))
	var requests sync.WaitGroup
	for i, base := range nodes {
		requests.Go(func() { responses[i] = c.fetchPosition(ctx, view, base, key) })
	}
	requests.Wait()
	for _, vote := range responses {
		if i := slices.IndexFunc(view.voters, vote.ca.Equal); i >= 0 {
			votes[i] = vote
		}
	}
	return votes
}

// A positionVote is the position of a node's fresh state, with the node CA that vouches for it.
type positionVote struct {
	ca       *x509.Certificate // nil if the node sent no valid statement
	position anchor
	asOf     time.Time
}

func (c *Client) fetchPosition(ctx context.Context, view *memberView, base, key string) (vote positionVote) {
	cl, nonce := newPublicCall(wire.Path(wire.PathTrustSet, key)), rand.Text()
	cl.bare = true
	cl.query.Set(wire.QueryNonce, nonce)
	cl.check = func(body []byte, _ anchor) error {
		var signer atomic.Pointer[statementSigner]
		_, claims, err := VerifyTrustSet(string(body), Expect{Roots: view.roots, view: view, lastSigner: &signer, Cluster: c.cfg.Cluster,
			Subject: wire.TrustSetSubject(key), Nonce: nonce, Skew: c.cfg.Skew})
		if err == nil {
			vote = positionVote{signer.Load().root, anchor{claims.Position.Epoch, claims.Position.Index}, claims.AsOf.Time()}
		}
		return err
	}
	c.newAttempts(cl).try(ctx, base)
	return vote
}
