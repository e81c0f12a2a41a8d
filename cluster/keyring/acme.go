package keyring

import (
	"bytes"
	"slices"
	"time"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ACME is the ring of the secrets that protect what ACME clients bring back: nonces, bindings
// and orders. The log names all that are accepted, the first one too.
var ACME = &Purpose{
	Name:   "ACME secret",
	Label:  "chancery-acme-secret",
	File:   string(identity.ACMESecretsFile),
	Rotate: "chancery acme rotate-secret",
	Newest: func(c *lifecycle.Cluster) *lifecycle.SharedKey {
		if c.ACMESecret == nil {
			return nil
		}
		return &c.ACMESecret.Newest
	},
	AllNamed: true,
	Switch:   30 * time.Second,
	Retire:   time.Duration(command.FormerSecretKept) * time.Millisecond,
}

// Accepted returns the secrets that the log accepts at a time, the one to use first. A new
// one is used after Purpose.Switch, when the other members have it too. A node that lacks
// the newest must not answer by an older one: the error says so.
func (r *Ring) Accepted(s *lifecycle.ACMESecret, now lifecycle.Instant) ([][]byte, error) {
	if s == nil {
		return nil, &ledger.MissingKeyError{Why: "the cluster has no " + r.purpose.Name + " yet: its leader draws one once an issuer speaks ACME"}
	}
	newest := r.named(s.Newest.Digest)
	if newest == nil {
		return nil, &ledger.MissingKeyError{Why: "this node has not got the newest " + r.purpose.Name + " yet; if it stays so: " + r.purpose.Rotate}
	}
	var former [][]byte
	for _, f := range s.Former {
		if key := r.named(f.Digest); key != nil && now < f.Until {
			former = append(former, key)
		}
	}
	if len(former) > 0 && now < s.Newest.Rotated.At.Add(lifecycle.Milliseconds(r.purpose.Switch.Milliseconds())) {
		return append(former, newest), nil
	}
	return append([][]byte{newest}, former...), nil
}

// MakeRoom evicts secrets that s does not list from a full ring, so that NewKey can succeed.
func (r *Ring) MakeRoom(s lifecycle.ACMESecret) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.keys) < maxKeys {
		return nil
	}
	var kept [][]byte
	for i, key := range r.keys {
		former := slices.ContainsFunc(s.Former, func(f lifecycle.FormerSecret) bool { return bytes.Equal(f.Digest, r.digests[i]) })
		// A secret that is newer than s is either in use, and first, or was added last.
		if former || r.names(&s.Newest, key) || bytes.Equal(key, r.drawn) || i == 0 || i == len(r.keys)-1 {
			kept = append(kept, key)
		}
	}
	if len(kept) == len(r.keys) {
		return nil
	}
	return r.set(kept)
}

// named returns the key with a digest, nil = this node does not have it.
func (r *Ring) named(digest []byte) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	if at := r.place(digest); at >= 0 {
		return r.keys[at]
	}
	return nil
}
