package ocsp

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/cpu"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Source is the state from which questions are answered.
type Source interface {
	// Directory returns the issuing instances for which there are answers.
	Directory() *Directory
	// Delegate returns this node's responder certificate for an instance; nil if it has none
	// yet.
	Delegate(kid string) *Delegate
	// Look returns the status of certificates of one instance, all from one state. out has
	// the length of serials. Without serials, only the Basis is needed. An error means that
	// the state cannot be read, not that a serial number is unknown.
	Look(ctx context.Context, kid string, serials []lifecycle.Serial, out []CertStatus) (Basis, error)
	// Moved returns the index of the newest published entry that revoked or released a
	// certificate of an instance; 0 = none. It takes no lock.
	Moved(kid string) uint64
}

// CertStatus is the status of one certificate. The zero CertStatus is Unknown.
type CertStatus struct {
	Status    Status
	RevokedAt lifecycle.Instant
	Reason    lifecycle.Reason
}

// Basis describes the state that Look has used.
type Basis struct {
	Index uint64
	AsOf  time.Time     // when it was the newest committed state
	Fresh bool          // AsOf is recent enough to say good
	Valid time.Duration // validity of an answer: the issuer's ocsp_valid

	// Archive is the time since which expired certificates are still answered for, if some of
	// them are for signatures that are verified after their expiry; otherwise zero.
	Archive time.Time
}

// Answer is a complete OCSPResponse. It is shared and must not be changed.
type Answer struct {
	Body                   []byte
	ThisUpdate, NextUpdate time.Time // zero for an error response, which is not signed
	Cacheable              bool      // anybody may cache it until NextUpdate

	// Values of the HTTP headers of RFC 5019 section 6.2; nil unless Cacheable.
	ETag, LastModified, Expires []string
}

// Config configures a Responder.
type Config struct {
	Source Source
	Clock  func() time.Time // nil = time.Now
	// Signers limits how many answers are signed at the same time. 0 = half of the
	// processors, because anybody may ask, and callers need signatures too.
	Signers int
}

// Responder answers OCSP requests.
type Responder struct {
	Config
	Counters Counters

	cache     cache
	slots     chan struct{}
	tryLaters sync.Map // kid of a known CA -> *atomic.Uint64
}

// Counters of a Responder.
type Counters struct {
	Cached, Signed, Malformed, Unauthorized, TryLater atomic.Uint64
}

// Each returns the counters by kind of answer: "cached" and "signed" are statuses, the others
// are the error responses of RFC 6960.
func (c *Counters) Each() map[string]uint64 {
	return map[string]uint64{"cached": c.Cached.Load(), "signed": c.Signed.Load(), "malformed": c.Malformed.Load(),
		"unauthorized": c.Unauthorized.Load(), "try_later": c.TryLater.Load()}
}

const (
	// unknownFor is how long a client may cache that a serial number is unknown, because the
	// certificate may be recorded soon.
	unknownFor = time.Minute
	// backdate is how far thisUpdate is before the time of the state. Some verifiers refuse
	// an answer that begins a second after their own time.
	backdate = time.Duration(lifecycle.Backdate) * time.Millisecond
	// attempts is how often to start again after the state has changed meanwhile.
	attempts = 3
)

// NewResponder makes a responder with an empty cache.
func NewResponder(c Config) *Responder {
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.Signers == 0 {
		c.Signers = cpu.Half()
	}
	return &Responder{Config: c, slots: make(chan struct{}, c.Signers)}
}

// Malformed returns the response to an invalid request.
func (r *Responder) Malformed() *Answer {
	r.Counters.Malformed.Add(1)
	return malformedRequest
}

// Respond answers a request in DER. If it can say nothing, the answer is an error response of
// RFC 6960.
func (r *Responder) Respond(ctx context.Context, der []byte) *Answer {
	q, err := ParseRequest(der)
	if err != nil {
		return r.Malformed()
	}
	kid, ok := r.issuer(q)
	if !ok {
		r.Counters.Unauthorized.Add(1)
		return unauthorized
	}
	p, one := cacheKeyOf(kid, q)
	if q.Nonce != nil || !one {
		a, made := r.sign(ctx, kid, q)
		if one && made != nil && made.certStatus.Status != Unknown {
			r.cache.note(p, made)
		}
		return r.orLater(kid, a)
	}
	now, k := r.Clock(), r.cache.get(p)
	if k.valid(now) && r.isCurrent(ctx, p, k) && (now.Before(k.renewAt) || !k.renewing.CompareAndSwap(false, true)) {
		r.Counters.Cached.Add(1)
		return k.Answer
	}
	return r.renew(ctx, p, k, q)
}

// isCurrent reports whether a cached answer is still correct for the newest state. Otherwise
// it removes the answer.
func (r *Responder) isCurrent(ctx context.Context, p cacheKey, k *cachedResponse) bool {
	if k.index.Load() >= r.Source.Moved(p.kid) {
		return true
	}
	var now [1]CertStatus
	basis, err := r.Source.Look(ctx, p.kid, []lifecycle.Serial{p.serial}, now[:])
	if err != nil || now[0] != k.certStatus {
		r.cache.drop(p, k)
		return false
	}
	k.index.Store(basis.Index) // another caller may have stored a newer index; then a later request checks once more
	return true
}

// issuer returns the instance that all certificates of the request belong to. A response has
// one signer, and a responder certificate is for one instance.
func (r *Responder) issuer(q *Request) (string, bool) {
	d := r.Source.Directory()
	kid, ok := r.find(d, &q.IDs[0])
	for i := 1; ok && i < len(q.IDs); i++ {
		var other string
		other, ok = r.find(d, &q.IDs[i])
		ok = ok && other == kid
	}
	return kid, ok
}

// renew makes and caches a new answer. If that is impossible at the moment, it returns the
// cached one until that expires.
func (r *Responder) renew(ctx context.Context, p cacheKey, k *cachedResponse, q *Request) *Answer {
	a, made := r.sign(ctx, p.kid, q)
	if a != nil {
		if a.Cacheable {
			asOf := a.ThisUpdate.Add(backdate)
			made.renewAt = asOf.Add(a.NextUpdate.Sub(asOf) / 2)
			r.cache.put(p, made)
		}
		return a
	}
	if k != nil {
		k.renewing.Store(false) // the next caller tries again
	}
	if k = r.cache.get(p); k.valid(r.Clock()) && r.isCurrent(ctx, p, k) {
		r.Counters.Cached.Add(1)
		return k.Answer
	}
	return r.orLater(p.kid, nil)
}

func (r *Responder) orLater(kid string, a *Answer) *Answer {
	if a == nil {
		r.Counters.TryLater.Add(1)
		base, _ := splitKID(kid)
		r.tryLaterCounter(base).Add(1)
		return tryLater
	}
	return a
}

// TryLaterCount returns the number of tryLater responses about the certificates of one CA key.
func (r *Responder) TryLaterCount(kid string) uint64 { return r.tryLaterCounter(kid).Load() }

func (r *Responder) tryLaterCounter(kid string) *atomic.Uint64 {
	n, _ := r.tryLaters.LoadOrStore(kid, new(atomic.Uint64))
	return n.(*atomic.Uint64) //nolint:forcetypeassert // nothing else is stored
}

// errStateChanged is returned if the state has changed while an answer was made.
var errStateChanged = errors.New("overtaken")

// sign makes a new answer and its cache entry; nil if that is impossible.
func (r *Responder) sign(ctx context.Context, kid string, q *Request) (*Answer, *cachedResponse) {
	if publish.Enter(ctx, r.slots) != nil {
		return nil, nil
	}
	defer func() { <-r.slots }()
	for range attempts {
		k, err := r.attempt(ctx, kid, q)
		if err == nil {
			r.Counters.Signed.Add(1)
			return k.Answer, k
		}
		if !errors.Is(err, errStateChanged) {
			break
		}
	}
	return nil, nil
}

// errSilent is returned if the state or the responder certificate allows no answer.
var errSilent = errors.New("nothing may be said now")

// attempt reads the status, signs the answer, and checks that the status has not changed
// meanwhile.
func (r *Responder) attempt(ctx context.Context, kid string, q *Request) (*cachedResponse, error) {
	serials, standings, singles := make([]lifecycle.Serial, len(q.IDs)), make([]CertStatus, len(q.IDs)), make([]Single, len(q.IDs))
	for i := range q.IDs {
		serials[i], _ = lifecycle.SerialOf(q.IDs[i].Serial) // no certificate has the zero serial number
	}
	basis, err := r.look(ctx, kid, q, serials, standings)
	if err != nil {
		return nil, err
	}
	now, delegate := r.Clock(), r.Source.Delegate(kid)
	if !basis.Fresh || !delegate.ValidAt(now) {
		return nil, errSilent
	}
	valid, known := basis.Valid, true
	for i, s := range standings {
		singles[i] = Single{ID: q.IDs[i].DER, CertStatus: s}
		known = known && s.Status != Unknown
	}
	if !known {
		valid = min(valid, unknownFor)
	}
	asOf := basis.AsOf.Truncate(time.Second)
	c := &Content{ProducedAt: now, ThisUpdate: asOf.Add(-backdate), NextUpdate: asOf.Add(valid), Singles: singles, Nonce: q.Nonce, Archive: basis.Archive}
	if !now.Before(c.NextUpdate) {
		return nil, errSilent
	}
	body, err := delegate.sign(c)
	if err != nil {
		return nil, err
	}
	index, err := r.checkUnchanged(ctx, kid, q, basis.Index, serials, standings)
	if err != nil {
		return nil, err
	}
	k := &cachedResponse{Answer: finished(body, c, known), certStatus: standings[0]}
	k.index.Store(index)
	return k, nil
}

// look is the Source's Look, but does not read certificates whose cached status is still
// correct. It reads the cache after the Basis, so a status may be newer than the Basis but
// never older.
func (r *Responder) look(ctx context.Context, kid string, q *Request, serials []lifecycle.Serial, out []CertStatus) (Basis, error) {
	if p, one := cacheKeyOf(kid, q); one {
		if k := r.cache.get(p); k != nil {
			basis, err := r.Source.Look(ctx, kid, nil, nil)
			if err != nil {
				return basis, err
			}
			if r.isCurrent(ctx, p, k) {
				out[0] = k.certStatus
				return basis, nil
			}
		}
	}
	return r.lookAll(ctx, kid, q, serials, out)
}

// checkUnchanged returns errStateChanged if one of the certificates has another status than
// in the state at index. Otherwise it returns the newest state for which the statuses are
// known to be correct.
func (r *Responder) checkUnchanged(ctx context.Context, kid string, q *Request, index uint64, serials []lifecycle.Serial, standings []CertStatus) (uint64, error) {
	if index >= r.Source.Moved(kid) {
		return index, nil
	}
	again := make([]CertStatus, len(serials))
	basis, err := r.lookAll(ctx, kid, q, serials, again)
	if err != nil {
		return 0, err
	}
	if !slices.Equal(again, standings) {
		return 0, errStateChanged
	}
	return basis.Index, nil
}

// finished makes the Answer from a signed body. An answer with a nonce, or about an unknown
// serial number, must not be cached.
func finished(body []byte, c *Content, known bool) *Answer {
	a := &Answer{Body: body, ThisUpdate: c.ThisUpdate, NextUpdate: c.NextUpdate.Truncate(time.Second), Cacheable: known && c.Nonce == nil}
	if a.Cacheable {
		sum := sha256.Sum256(body)
		a.ETag = []string{`"` + hex.EncodeToString(sum[:16]) + `"`}
		a.LastModified = []string{a.ThisUpdate.UTC().Format(http.TimeFormat)}
		a.Expires = []string{a.NextUpdate.UTC().Format(http.TimeFormat)}
	}
	return a
}
