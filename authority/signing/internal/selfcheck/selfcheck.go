// Package selfcheck verifies the signatures that this node has just created.
//
// A node verifies many signatures with the same few public keys. For a busy P-256 key, a table of
// multiples of the public key replaces the slowest step of ECDSA verification. The equation that is
// checked stays the same, and so do the signatures that pass. Other keys use hsm.VerifySignature.
//
// Threat model: the key store may return any bytes, and every input is public. Nothing here has
// to run in constant time.
package selfcheck

import (
	"sync"
	"sync/atomic"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	// buildEvery is the number of verifications without a table after which the key of the last
	// one gets a table. That favors busy keys, and keeps the time for building tables below a tenth
	// of the time for verifying, however many keys take turns.
	buildEvery = 512
	maxTables  = 16 // of 768 KiB each
)

// A Verifier is safe for concurrent use. The zero value is ready.
type Verifier struct {
	misses atomic.Uint64

	mu     sync.RWMutex
	tables map[string]*table // by SPKI; guarded by mu
}

// Verify returns what hsm.VerifySignature returns.
func (v *Verifier) Verify(alg lifecycle.Algorithm, spki, input, sig []byte) error {
	if alg != lifecycle.ES256 {
		return hsm.VerifySignature(alg, spki, input, sig)
	}
	v.mu.RLock()
	t := v.tables[string(spki)]
	v.mu.RUnlock()
	if t != nil && t.verify(input, sig) {
		return nil
	}
	// Only the standard library rejects a signature, so a damaged table cannot stop a key.
	if err := hsm.VerifySignature(alg, spki, input, sig); err != nil {
		return err
	}
	if v.misses.Add(1)%buildEvery == 0 {
		return v.addTable(spki)
	}
	return nil
}

func (v *Verifier) addTable(spki []byte) error {
	t, err := newTable(spki)
	if err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.tables == nil {
		v.tables = map[string]*table{}
	}
	for victim := range v.tables { // in random order
		if len(v.tables) < maxTables {
			break
		}
		delete(v.tables, victim)
	}
	v.tables[string(spki)] = t
	return nil
}
