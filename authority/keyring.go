package authority

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// KeyRing stores the keys of one secret that all members share. cluster/keyring implements it.
type KeyRing interface {
	// NewKey makes the next key durable on this node and returns its digest. newest is the
	// digest that the log names, nil = none. Until the log names the new key, NewKey returns
	// its digest again. A *ledger.TooManyKeysError refuses another key.
	NewKey(newest []byte) (digest []byte, err error)
	// Lacks reports whether the log names a key that this node does not have.
	Lacks(newest *lifecycle.SharedKey) bool
}

// RotateGossipKey makes a new gossip key on this leader and records its digest in the log.
// The other nodes fetch the key from any member and compare its digest, so a stolen node
// can withhold a key but not replace it. The rotation continues in the background. Gossip
// carries only hints, so nothing else depends on it.
func (s *Service) RotateGossipKey(ctx context.Context, req Request) (Result, error) {
	return s.change(ctx, req, permission.ClusterEdit, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		if s.gossip == nil {
			return nil, nil, Refuse(state.NotAvailable, "chancery cluster show", "this node keeps no gossip keys")
		}
		c := v.Cluster()
		digest, err := s.newKey(req, s.gossip, c.GossipKey)
		if err != nil {
			return nil, nil, err
		}
		return &command.RotateGossipKey{Digest: digest}, []command.RowRef{state.RefCluster(c)}, nil
	})
}

// gossipKeyTask rotates the gossip key after a node was removed or replaced, because a holder of the key
// can disrupt the members. A member that is down meanwhile fetches the new key when it returns.
type gossipKeyTask struct {
	retryAt lifecycle.Instant
}

// run returns the time of the next attempt if that is before next, and otherwise next.
func (t *gossipKeyTask) run(ctx context.Context, s *Service, v *state.View, now, next lifecycle.Instant) lifecycle.Instant {
	c := v.Cluster()
	heldByRemovedNode := slices.ContainsFunc(v.Nodes(), func(n *lifecycle.Node) bool {
		return n.Status == lifecycle.Removed && (c.GossipKey == nil || c.GossipKey.Rotated.Index < n.Rev)
	})
	if s.gossip == nil || !heldByRemovedNode {
		return next
	}
	if now < t.retryAt {
		return min(next, t.retryAt)
	}
	digest, err := s.newKey(Request{}, s.gossip, c.GossipKey)
	if err == nil {
		_, err = s.proposeAs(ctx, systemActor, &command.RotateGossipKey{Digest: digest}, state.RefCluster(c))
	}
	if err == nil || ctx.Err() != nil {
		return next
	}
	s.log.Warn("cannot rotate the gossip key after a removal, and will retry", "err", err)
	t.retryAt = now.Add(lifecycle.Milliseconds(taskRetry.Milliseconds()))
	return min(next, t.retryAt)
}

// newKey returns the digest of a new key in a ring. A dry run makes no key and uses random
// bytes.
func (s *Service) newKey(req Request, ring KeyRing, newest *lifecycle.SharedKey) (digest []byte, err error) {
	if req.DryRun {
		digest = make([]byte, sha256.Size)
		rand.Read(digest) // never fails: crypto/rand ends the process instead
		return digest, nil
	}
	if newest == nil {
		digest, err = ring.NewKey(nil)
	} else {
		digest, err = ring.NewKey(newest.Digest)
	}
	if many, ok := errors.AsType[*ledger.TooManyKeysError](err); ok {
		return nil, Refuse(state.LimitReached, "try again "+many.Wait.String()+" after the last rotation", "%v", many)
	}
	return digest, err
}
