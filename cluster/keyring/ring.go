package keyring

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxKeys bounds how many keys are tried on each message. Rotations that would exceed it
// are refused until older keys have been retired.
const maxKeys = 8

// Ring holds the keys of one purpose on this node.
type Ring struct {
	purpose *Purpose
	store   identity.Store
	use     func([][]byte) error
	now     func() time.Time
	log     *slog.Logger

	mu      sync.Mutex
	keys    [][]byte  // the first is the one in use; guarded by mu, as are the next three
	digests [][]byte  // of keys, because each message of an ACME client asks for them
	drawn   []byte    // one of keys that the log does not name yet, nil = none
	changed time.Time // when keys last changed, or this process started
}

// Open is like Load for an identity directory that is not encrypted.
func Open(p *Purpose, dir string, use func([][]byte) error, log *slog.Logger) (*Ring, error) {
	return Load(p, identity.NewStore(dir), use, log)
}

// Load reads the ring in store. use is called with the keys whenever
// they change, the one in use first; nil = nobody needs to know.
func Load(p *Purpose, store identity.Store, use func([][]byte) error, log *slog.Logger) (*Ring, error) {
	keys, err := p.read(store)
	if err != nil {
		return nil, err
	}
	if use == nil {
		use = func([][]byte) error { return nil }
	}
	return &Ring{purpose: p, store: store, use: use, now: time.Now, log: log, keys: keys, digests: p.digestsOf(keys), changed: time.Now()}, nil
}

// Keys returns the keys that this node accepts, the one in use first.
func (r *Ring) Keys() [][]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.keys)
}

// NewKey draws the next key, stores it on this node and returns its digest. newest is the
// digest that the log names, nil = none. Until the log names the drawn key, NewKey returns
// that key's digest again.
func (r *Ring) NewKey(newest []byte) (digest []byte, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.drawn != nil && !bytes.Equal(r.purpose.Digest(r.drawn), newest) {
		return r.purpose.Digest(r.drawn), nil
	}
	if len(r.keys) >= maxKeys {
		return nil, &ledger.TooManyKeysError{Name: r.purpose.Name, Older: len(r.keys) - 1, Wait: r.purpose.Switch + r.purpose.Retire}
	}
	key := NewKey()
	if err := r.set(append(slices.Clone(r.keys), key)); err != nil {
		return nil, fmt.Errorf("draw a %s: %w", r.purpose.Name, err)
	}
	r.drawn = key
	return r.purpose.Digest(key), nil
}

// Share returns the keys for another member: all but one that the log does not name yet.
func (r *Ring) Share(v *state.View, to lifecycle.NodeID) ([][]byte, error) {
	if n := v.Node(to); n == nil || n.Status != lifecycle.Member {
		return nil, fmt.Errorf("only members get the %ss", r.purpose.Name)
	}
	return r.committed(r.purpose.Newest(v.Cluster())), nil
}

func (r *Ring) committed(newest *lifecycle.SharedKey) [][]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.keys), func(k []byte) bool {
		return r.drawn != nil && bytes.Equal(k, r.drawn) && !r.names(newest, k)
	})
}

func (r *Ring) names(newest *lifecycle.SharedKey, key []byte) bool {
	return newest != nil && bytes.Equal(r.purpose.Digest(key), newest.Digest)
}

// set stores the keys, then uses them. The caller holds mu.
func (r *Ring) set(keys [][]byte) error {
	if err := r.purpose.Save(r.store, keys); err != nil {
		return err
	}
	r.keys, r.digests, r.changed = keys, r.purpose.digestsOf(keys), r.now()
	return r.use(keys)
}

// find returns the place of the key that the log names, -1 = this node does not have it.
// The caller holds mu.
func (r *Ring) find(newest *lifecycle.SharedKey) int {
	if newest == nil {
		return -1
	}
	return r.place(newest.Digest)
}

// place returns where the key with a digest is, -1 = this node does not have it. The caller
// holds mu.
func (r *Ring) place(digest []byte) int {
	return slices.IndexFunc(r.digests, func(d []byte) bool { return bytes.Equal(d, digest) })
}

// Lacks reports whether the log names a key that this node does not have.
func (r *Ring) Lacks(newest *lifecycle.SharedKey) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return newest != nil && r.find(newest) < 0
}

// accept adds the key that the log names, and ignores all others that a node offers.
func (r *Ring) accept(newest *lifecycle.SharedKey, offered [][]byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	at := slices.IndexFunc(offered, func(k []byte) bool { return len(k) == keyBytes && r.names(newest, k) })
	if at < 0 {
		return fmt.Errorf("none of its %d keys is that of generation %d", len(offered), newest.Generation)
	}
	if r.find(newest) >= 0 {
		return nil
	}
	r.log.Info("got the new "+r.purpose.Name, "generation", newest.Generation)
	return r.set(append(slices.Clone(r.keys), offered[at]))
}

// restore takes over the keys of another member if this node has none.
func (r *Ring) restore(keys [][]byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.keys) > 0 {
		return nil
	}
	if len(keys) == 0 {
		return errors.New("it has none")
	}
	if len(keys) > maxKeys || slices.ContainsFunc(keys, func(k []byte) bool { return len(k) != keyBytes }) {
		return fmt.Errorf("it gave %d keys: too many, or some of a wrong length", len(keys))
	}
	r.log.Info("got the lost " + r.purpose.Name + "s again")
	return r.set(keys)
}

// settle uses the newest key once the other members have had time to fetch it, and later
// removes the older ones.
func (r *Ring) settle(newest *lifecycle.SharedKey) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	unchanged := r.now().Sub(r.changed)
	if newest != nil {
		if r.drawn != nil && r.names(newest, r.drawn) {
			r.drawn = nil
		}
		at := r.find(newest)
		if at < 0 {
			return nil
		}
		if at > 0 {
			// A node that was away gets a key that the others use already.
			late := r.now().UnixMilli()-int64(newest.Rotated.At) >= r.purpose.Switch.Milliseconds()
			if unchanged < r.purpose.Switch && !late {
				return nil
			}
			r.log.Info("use the new "+r.purpose.Name, "generation", newest.Generation)
			return r.set(append([][]byte{r.keys[at]}, slices.Delete(slices.Clone(r.keys), at, at+1)...))
		}
	}
	if len(r.keys) <= 1 || unchanged < r.purpose.Retire {
		return nil
	}
	r.log.Info("retire the older "+r.purpose.Name+"s", "keys", len(r.keys)-1)
	r.drawn = nil // an entry that names it after so long names a key that nobody has
	return r.set(r.keys[:1:1])
}
