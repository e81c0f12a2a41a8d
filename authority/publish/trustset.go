package publish

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// TrustSet is the public keys that a verifier must accept for a Key, or for all published
// token keys. It is immutable and shared.
type TrustSet struct {
	Key       lifecycle.KeyID // "" for the well-known set
	JWKS      []byte          // canonical JWK Set, ends without a newline
	Digest    string          // "sha256:<hex>" over JWKS
	ETag      string          // Digest as a strong entity tag, with quotes
	Instances []*lifecycle.Instance

	horizon cachePlan
}

// entry has the contents of one JWK.
type entry struct {
	alg      lifecycle.Algorithm
	kid      string // as verifiers know it
	x5t      CertificateThumbprints
	instance *lifecycle.Instance
}

func newEntry(view *state.View, k *lifecycle.Key, i *lifecycle.Instance) entry {
	v := view.Version(i.Key, i.Version)
	return entry{alg: k.ForVersion(i.Version).Alg, kid: v.VerifierKID(i.KID), x5t: X5T(k, v), instance: i}
}

// Set returns the trust set of one key, or ErrNoKey.
func Set(view *state.View, name lifecycle.KeyID) (*TrustSet, error) {
	k := view.Key(name)
	if k == nil {
		return nil, fmt.Errorf("%w: %s", ErrNoKey, name)
	}
	entries, h := collect(view, k)
	return build(name, entries, h)
}

// Subset returns the set of exactly these kids of a key, trusted or not. A verifier reports
// such a set when it has loaded it. The error is ErrNoInstance if one of them is not of this
// key.
func Subset(view *state.View, name lifecycle.KeyID, kids []string) (*TrustSet, error) {
	k := view.Key(name)
	if k == nil {
		return nil, fmt.Errorf("%w: %s", ErrNoKey, name)
	}
	var entries []entry
	for _, kid := range kids {
		found := view.ByKID(kid)
		if len(found) != 1 || found[0].KID != kid || found[0].Key != name {
			return nil, fmt.Errorf("%w: %.60q is none of key %s", ErrNoInstance, kid, name)
		}
		entries = append(entries, newEntry(view, k, found[0]))
	}
	return build(name, entries, cachePlan{})
}

// With returns the set's JWKS with one more key, which belongs to no version, and that key's kid.
func (s *TrustSet) With(alg lifecycle.Algorithm, spki []byte) (jwks []byte, kid string, err error) {
	if kid, err = Thumbprint(spki); err != nil {
		return nil, "", err
	}
	jwks = slices.Clone(s.JWKS[:len(s.JWKS)-len("]}")])
	if len(s.Instances) > 0 {
		jwks = append(jwks, ',')
	}
	jwks, err = appendJWK(jwks, alg, kid, spki, CertificateThumbprints{})
	return append(jwks, "]}"...), kid, err
}

// WellKnown returns the trust set of /.well-known/jwks.json: all token and assertion keys
// whose policy allows it. It omits ML-DSA keys, because some libraries reject a whole set for one
// unknown key type, and one team could then break the verifiers of all others.
func WellKnown(view *state.View) (*TrustSet, error) {
	var entries []entry
	h := cachePlan{}
	view.EachKey("", func(k *lifecycle.Key) bool {
		if wellKnown(k) {
			es, kh := collect(view, k)
			es = slices.DeleteFunc(es, func(e entry) bool { return e.alg.IsMLDSA() })
			entries, h = append(entries, es...), h.merge(kh)
		}
		return true
	})
	return build("", entries, h)
}

func wellKnown(k *lifecycle.Key) bool { return k.Purpose.SignsTokens() && k.Policy.Publish }

// collect returns what a verifier of the key must accept, and the plan that limits caching.
func collect(view *state.View, k *lifecycle.Key) ([]entry, cachePlan) {
	var entries []entry
	h := newCachePlan(k)
	for _, v := range view.Versions(k.ID) {
		instances := view.Instances(k.ID, v.Number)
		h.addVersion(k, v, instances)
		for _, i := range instances {
			if i.InTrustSet(v) {
				entries = append(entries, newEntry(view, k, i))
				if v.Shared != nil {
					break // the other instances have the same key
				}
			}
		}
	}
	return entries, h
}

func build(name lifecycle.KeyID, entries []entry, h cachePlan) (*TrustSet, error) {
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.instance.KID, b.instance.KID) })
	s := &TrustSet{Key: name, horizon: h, Instances: make([]*lifecycle.Instance, len(entries))}
	b := []byte(`{"keys":[`)
	for n, e := range entries {
		if n > 0 {
			b = append(b, ',')
		}
		var err error
		if b, err = appendJWK(b, e.alg, e.kid, e.instance.SPKI, e.x5t); err != nil {
			return nil, fmt.Errorf("build trust set of %q: %w", name, err)
		}
		s.Instances[n] = e.instance
	}
	s.JWKS = append(b, "]}"...)
	sum := sha256.Sum256(s.JWKS)
	s.Digest = "sha256:" + hex.EncodeToString(sum[:])
	s.ETag = `"` + s.Digest + `"`
	return s, nil
}
