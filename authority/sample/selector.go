package sample

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	maxSamples = lifecycle.MaxReportItems

	// maxKeyControls limits the controls of a key, whose old versions can stay trusted forever.
	maxKeyControls = 64

	// cacheTTL must be less than minValidity, or a cached certificate could expire.
	cacheTTL  = time.Minute
	maxCached = 4096
)

// Set is the samples and controls of one key.
type Set struct {
	Samples   []Sample // the latest revocation first
	Controls  []Sample
	Withdrawn []Sample // see WithWithdrawn

	// These are set only in the result of Select. See wire.Samples.
	OtherControls   []Sample
	HasOtherClients bool
}

// Sample is a stored signature or a certificate.
type Sample struct {
	KID string

	Alg       lifecycle.Algorithm
	PublicKey []byte
	Signature []byte

	Serial      lifecycle.Serial
	Certificate []byte
	Chain       [][]byte
	Test        bool // it is for the consumer's test identity

	revokedAt  lifecycle.Instant
	listed     bool // the certificate is revoked, not its CA
	controlled bool // the set has a control for the certificate
	sameNames  bool // that control has its names
	mustBeSeen bool // a control that may be revoked next, so the probe must offer it first
	onlyForCA  bool // a control that represents its CA key, and belongs to no sample
}

// Digest identifies what a probe with the set can show. It ignores which unrevoked certificate
// represents a CA, because that changes all the time.
func (s *Set) Digest() string {
	h := sha256.New()
	for _, sample := range s.Samples {
		if !sample.listed {
			sample.Serial = lifecycle.Serial{}
		}
		fmt.Fprintln(h, sample.KID, sample.Serial, sample.controlled, sample.sameNames, int64(sample.revokedAt))
	}
	for _, sample := range s.Withdrawn {
		fmt.Fprintln(h, sample.KID)
	}
	var kids []string
	for _, control := range s.Controls {
		kids = append(kids, control.KID)
		if control.mustBeSeen {
			kids = append(kids, control.Serial.String())
		}
	}
	fmt.Fprintln(h, slices.Compact(slices.Sorted(slices.Values(kids))))
	return fmt.Sprintf("sha256:%x", h.Sum(nil))
}

func (s *Set) sortAndLimit(maxControls int) {
	slices.SortStableFunc(s.Samples, func(a, b Sample) int { return cmp.Compare(b.revokedAt, a.revokedAt) })
	s.Samples, s.Controls = s.Samples[:min(len(s.Samples), maxSamples)], s.Controls[:min(len(s.Controls), maxControls)]
}

// A Selector chooses samples and controls. The zero value is ready for concurrent use.
type Selector struct {
	once sync.Once
	// searching admits one search of whole revocation lists at a time, so that a fleet that polls during
	// a mass revocation uses one core.
	searching chan struct{}

	mu    sync.Mutex // guards cache, whose values are immutable
	cache map[cacheKey]*cachedSet
}

type cacheKey struct {
	key         lifecycle.KeyID
	subjectKeys [sha256.Size]byte
}

func (s *search) cacheKey() cacheKey {
	sorted := slices.SortedFunc(slices.Values(s.subjectKeys), bytes.Compare)
	return cacheKey{s.key.ID, sha256.Sum256(bytes.Join(sorted, nil))}
}

type cachedSet struct {
	*Set
	index           uint64
	revoked, issued string // see search.stamps
	complete        bool   // another certificate would add nothing
	at              time.Time
	cost            time.Duration
}

// Select returns the samples and controls of a key. If subjectKeys has SHA-256 hashes of public keys,
// it only considers their certificates. view returns the newest state. The caller must not change the
// result.
func (s *Selector) Select(ctx context.Context, view func() *state.View, key *lifecycle.Key, subjectKeys [][]byte, now lifecycle.Instant) (*Set, error) {
	v := view()
	switch {
	case key.Purpose.HasSamples():
		return signatures(v, key)
	case key.Purpose != lifecycle.ForCertificate && key.Purpose != lifecycle.ForSSH:
		return nil, authority.Refuse(state.Invalid, "run the consumer without a probe", "%s has the purpose %s, which has no samples", key.ID, key.Purpose)
	}
	search := newSearch(v, key, subjectKeys, now)
	if set := s.cached(search); set != nil {
		return set, nil
	}
	if len(subjectKeys) > 0 { // an index finds their certificates
		return s.runAndCache(search)
	}
	s.once.Do(func() { s.searching = make(chan struct{}, 1) })
	select {
	case s.searching <- struct{}{}:
		defer func() { <-s.searching }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if set := s.cached(search); set != nil {
		return set, nil
	}
	// With the newest state, the result also serves every request that is waiting.
	return s.runAndCache(newSearch(view(), key, nil, now))
}

func (s *Selector) runAndCache(search *search) (*Set, error) {
	began := time.Now()
	set, complete, err := search.run()
	if err != nil {
		return nil, err
	}
	c := &cachedSet{Set: set, index: search.view.Position().Index, complete: complete, at: time.Now(), cost: time.Since(began)}
	c.revoked, c.issued = search.stamps()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cache == nil || len(s.cache) == maxCached {
		s.cache = map[cacheKey]*cachedSet{}
	}
	s.cache[search.cacheKey()] = c
	return set, nil
}

// cached never returns a set that lacks a revocation. It may lack a new control for a moment.
func (s *Selector) cached(search *search) *Set {
	s.mu.Lock()
	c := s.cache[search.cacheKey()]
	s.mu.Unlock()
	if c == nil {
		return nil
	}
	revoked, issued := search.stamps()
	switch age := time.Since(c.at); {
	case age >= cacheTTL:
		return nil
	case c.index >= search.view.Position().Index, c.revoked == revoked && (c.complete || c.issued == issued || age < 10*c.cost):
		return c.Set
	}
	return nil
}

// signatures returns the stored samples of a key's trusted kids as controls, and those of the kids that
// are revoked and no longer published as samples.
func signatures(v *state.View, key *lifecycle.Key) (*Set, error) {
	set := new(Set)
	for _, ver := range slices.Backward(v.Versions(key.ID)) {
		for _, i := range v.PublicKeys(ver) {
			s := Sample{KID: i.KID, Alg: key.ForVersion(ver.Number).Alg, PublicKey: i.SPKI}
			trusted, revocation := i.InTrustSet(ver), cmp.Or(i.KIDRevocation(ver), ver.Revocation)
			if trusted && len(set.Controls) == maxKeyControls || !trusted && revocation == nil {
				continue
			}
			var err error
			switch s.Signature, err = v.Sample(i.KID); {
			case err != nil:
				return nil, err
			case s.Signature == nil, !verifies(v, i, s.Signature):
			case trusted:
				set.Controls = append(set.Controls, s)
			default:
				s.revokedAt = revocation.At
				set.Samples = append(set.Samples, s)
			}
		}
	}
	set.sortAndLimit(maxKeyControls)
	return set, nil
}

// verifies reports whether a stored sample is genuine. A faulty node may have stored another one,
// which would fail every probe of the key.
func verifies(v *state.View, i *lifecycle.Instance, signature []byte) bool {
	message, alg := v.SampleMessage(i)
	return hsm.VerifySignature(alg, i.SPKI, hsm.Digest(alg, message), signature) == nil
}
