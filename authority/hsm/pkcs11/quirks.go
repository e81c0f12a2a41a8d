//go:build cgo && !nopkcs11

package pkcs11

import (
	"context"
	"crypto/rand"
	"sync"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// quirks are attributes that a token reports wrongly for its own key pairs: that it did not
// make them (CKA_LOCAL), or that they were not always protected (CKA_ALWAYS_SENSITIVE,
// CKA_NEVER_EXTRACTABLE). They are found out with a key pair that was just made, and never
// assumed.
type quirks struct {
	sync.Mutex
	known                       bool
	asked                       bool // a key pair for the session was tried
	deniesOrigin, deniesHistory bool
}

// learn compares the attributes of a key pair that the token has just made.
func (h *quirks) learn(made hsm.Attributes) {
	h.Lock()
	defer h.Unlock()
	h.known = true
	h.deniesOrigin = !made.Local
	h.deniesHistory = made.Sensitive && !made.AlwaysSensitive || !made.Extractable && !made.NeverExtractable
}

// judge marks the attributes that prove nothing. For a key pair that was found on the token,
// either Local or the history stays reliable, so that an imported key is recognized. made
// says that the token made the key pair for this process.
func (h *quirks) judge(a hsm.Attributes, made bool) hsm.Attributes {
	h.Lock()
	defer h.Unlock()
	if made || !h.deniesOrigin || !h.deniesHistory {
		a.LocalUnknown, a.HistoryUnknown = h.deniesOrigin, h.deniesHistory
	}
	return a
}

// unclear reports whether an attribute may be reported wrongly.
func (h *quirks) unclear(a hsm.Attributes) bool {
	h.Lock()
	defer h.Unlock()
	return !h.known && !h.asked && a.Exposed() == nil && !(a.Local && a.AlwaysSensitive && a.NeverExtractable)
}

// judge completes the attributes of a key pair that was found. If they are unclear, it lets
// the token make a key pair for the session and compares.
func (s *Store) judge(ctx context.Context, o *hsm.Object) {
	if s.quirks.unclear(o.Attributes) {
		var made hsm.Attributes
		err := s.add(ctx, func(w *worker) error {
			return w.withSessionPair(func(pair sessionPair) (err error) {
				made, err = w.protection(pair.private)
				return err
			})
		})
		if err == nil {
			s.quirks.learn(made)
		} else if !broken(err) && ctx.Err() == nil { // the next key pair that is made will show it
			s.quirks.Lock()
			s.quirks.asked = true
			s.quirks.Unlock()
		}
	}
	_, made := s.made.Load(o.ID)
	o.Attributes = s.quirks.judge(o.Attributes, made)
}

// sessionPair is a key pair that the token removes with the session.
type sessionPair struct {
	id              hsm.ObjectID
	alg             lifecycle.Algorithm
	public, private pkcs11.ObjectHandle
}

// withSessionPair makes a key pair of the fastest type that the token supports.
func (w *worker) withSessionPair(use func(sessionPair) error) error {
	defer w.dropSession() // which also removes the key pair
	alg := lifecycle.ES256
	if offered := w.store.algorithms(); len(offered) > 0 {
		alg = lifecycle.Algorithm(offered[0])
	}
	pair, err := w.generateSessionPair(alg)
	if err != nil {
		return err
	}
	return use(pair)
}

// generateSessionPair generates a key pair that exists until the worker's session is closed.
func (w *worker) generateSessionPair(alg lifecycle.Algorithm) (sessionPair, error) {
	pair := sessionPair{alg: alg}
	spec := hsm.Spec{Alg: pair.alg, Label: "chancery probe"}
	if spec.Alg.IsRSA() {
		spec.Bits = lifecycle.MinRSABits
	}
	rand.Read(spec.ID[:]) // never fails: crypto/rand ends the process instead
	pair.id = spec.ID
	var err error
	for _, t := range templates {
		public, private := t.attributes(spec, false)
		if pair.public, pair.private, err = w.requestRaw(spec, public, private); err == nil || refusalOf(err) == noRefusal {
			break
		}
	}
	if err != nil {
		return sessionPair{}, fail("generate session key", err)
	}
	return pair, nil
}
