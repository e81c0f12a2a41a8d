package signing

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/internal/signqueue"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// ErrTooSlow is part of the refusal of a request that this node leaves to a faster one. Nothing was
// signed or announced.
var ErrTooSlow = errors.New("the key store is too slow")

// Speed describes how long the key store takes for a signature.
type Speed = signqueue.Speed

// Speed returns how fast the key store is at present.
func (s *Signer) Speed() Speed { return s.queue.Speed() }

// ProbeKeyStore measures the key store whenever signatures are late, until ctx ends. It uses no
// stored key. Without it, the key store never counts as failing.
func (s *Signer) ProbeKeyStore(ctx context.Context) {
	timeSignature := func(ctx context.Context) (time.Duration, error) { return hsm.TimeSignature(ctx, s.Store) }
	s.queue.Probe(ctx, timeSignature, func() time.Duration { return s.maxAge(s.Ledger.View()) })
}

// checkSpeed refuses a request that the key store would sign too late, if a better node can sign it.
// Trying would cost the caller the whole age limit, and a late certificate must be revoked.
func (s *Signer) checkSpeed(j *job) error {
	if s.BetterNode == nil || !s.queue.Failing() {
		return nil
	}
	now := lifecycle.Instant(s.Clock().UnixMilli())
	better := s.BetterNode(func(n *lifecycle.Node) bool { return j.canMoveTo(n, now) })
	if better == nil {
		return nil
	}
	refusal := authority.Refuse(state.KeystoreUnavailable, "try another node, such as "+better.Name,
		"the key store of %s is too slow to sign within %v: nothing was signed", j.right.Node.Name, j.limit)
	return fmt.Errorf("%w: %w: %w", ErrTooSlow, signqueue.ErrNotSent, refusal)
}

// canMoveTo reports whether n has a key pair that can stand in for this node's, with any certificate
// that the request needs.
func (j *job) canMoveTo(n *lifecycle.Node, now lifecycle.Instant) bool {
	v, key, version := j.view, j.right.Key.ID, j.right.Version
	i := v.Instance(key, version.Number, n.ID)
	if i == nil || !i.MaySign(version) || n.SealedFor(key) != nil || !strings.HasPrefix(i.KID, j.KIDPrefix) {
		return false
	}
	if j.use == state.ForAnybody {
		return i.Certified(now)
	}
	if v.CACert(key, version.Number, j.right.Node.ID) == nil {
		return true
	}
	ca := v.CACert(key, version.Number, n.ID)
	return ca != nil && v.RevokedInChain(ca) == nil
}
