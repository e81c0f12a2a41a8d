package public

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// statement is an answer before it is signed. The result is then cached for others who ask
// the same question about the same state.
type statement struct {
	*call
	snap  ledger.Snapshot
	now   time.Time
	nonce string
	bound time.Duration // the age of the state that the caller accepts
}

// newStatement chooses the state and reads the nonce.
func (c *call) newStatement(snap ledger.Snapshot, f ledger.Freshness) (*statement, error) {
	s := &statement{call: c, snap: snap, now: c.Clock(), bound: f.Within}
	s.bound = cmp.Or(s.bound, ledger.DefaultBound)
	if c.r.URL.RawQuery == "" {
		return s, nil
	}
	q := c.r.URL.Query()[wire.QueryNonce]
	if len(q) == 0 {
		return s, nil
	}
	if len(q) > 1 {
		return nil, wire.Errorf(wire.Invalid, "query parameter %s is given %d times", wire.QueryNonce, len(q))
	}
	s.nonce = q[0]
	return s, wire.CheckNonce(s.nonce)
}

// commonFields returns the fields that every statement has. It shortens the validity to that of
// the certificate with which the statement verifies.
func (s *statement) commonFields(subject string, expires, notAfter time.Time, node string) wire.Statement {
	out := wire.Statement{Subject: subject, Node: s.Node, NodeID: node, Position: transport.Position(s.snap.Position()), AsOf: wire.AsTime(s.snap.AsOf),
		Freshness: transport.FreshnessOf(s.snap), Nonce: s.nonce}
	if row := s.snap.Cluster(); row != nil {
		out.Cluster = row.ID
	}
	if expires.After(notAfter) {
		expires = notAfter
	}
	out.ExpiresAt = wire.AsTime(expires)
	return out
}

// sign returns the JWS over the claims that fill makes. It returns "" if this node cannot
// sign now; the answer then says that it is unsigned.
func (s *statement) sign(typ string, fill func(notAfter time.Time, node string) any) (string, error) {
	notAfter, node, ok := s.Attestor.Ready(s.now)
	if !ok {
		return "", publish.ErrNoStatusKey
	}
	payload, err := json.Marshal(fill(notAfter, string(node)))
	if err != nil {
		return "", fmt.Errorf("encode a statement: %w", err)
	}
	return s.Attestor.Sign(s.r.Context(), typ, payload, s.now)
}

// answer is a complete body with its Cache-Control header. It is valid for one state, one
// proof of its freshness and one second, and never changes.
type answer struct {
	epoch, index uint64
	asOf         time.Time
	second       int64
	fresh        bool
	control      []string
	body         []byte
}

// answers caches complete bodies. The zero value is ready to use.
type answers struct {
	found sync.Map // string -> *place
	count atomic.Int64
}

// place holds the newest answer of one name. One caller builds it under the lock while others
// who ask the same wait. Reading it needs no lock.
type place struct {
	now   atomic.Pointer[answer]
	build sync.Mutex
}

// maxAnswers limits the memory: an answer has a few KiB.
const maxAnswers = 4096

func (s *statement) holds(a *answer) bool {
	if a == nil {
		return false
	}
	p := s.snap.Position()
	return a.index == p.Index && a.epoch == p.Epoch && a.fresh == s.snap.Fresh && a.second == s.now.Unix() && a.asOf.Equal(s.snap.AsOf)
}

// get returns the cached answer or makes it. An answer with a nonce is not cached.
func (a *answers) get(name string, s *statement, make func() (*answer, error)) (*answer, error) {
	if s.nonce != "" {
		return make()
	}
	if s.bound != ledger.DefaultBound {
		name += "=" + s.bound.String()
	}
	found, ok := a.found.Load(name)
	if ok {
		if e := found.(*place).now.Load(); s.holds(e) {
			return e, nil
		}
	} else if found, ok = a.found.LoadOrStore(name, new(place)); !ok && a.count.Add(1) > maxAnswers {
		a.drop()
	}
	at := found.(*place)
	at.build.Lock()
	defer at.build.Unlock()
	if e := at.now.Load(); s.holds(e) {
		return e, nil
	}
	e, err := make()
	if err != nil {
		return nil, err
	}
	p := s.snap.Position()
	e.epoch, e.index, e.asOf, e.second, e.fresh = p.Epoch, p.Index, s.snap.AsOf, s.now.Unix(), s.snap.Fresh
	at.now.Store(e)
	return e, nil
}

func (a *answers) drop() {
	a.found.Clear()
	a.count.Store(0)
}

// Drop empties the cache. It is called when a right has ended, so that no older "good" is
// served again.
func (p *Public) Drop() {
	p.answers.drop()
	p.Sets.Drop()
}

// write sends a complete answer.
func (s *statement) write(contentType []string, a *answer) {
	h := s.w.Header()
	s.stamper.Snapshot(h, s.snap)
	h["Cache-Control"] = a.control
	s.body(contentType, a.body)
}

// control returns the Cache-Control header. Anybody may cache the answer until expires, but
// nobody if it has a nonce or comes from an old state.
func (s *statement) control(expires time.Time) []string {
	if left := int(expires.Sub(s.now) / time.Second); s.snap.Fresh && s.nonce == "" && left > 0 {
		return []string{"public, max-age=" + strconv.Itoa(left)}
	}
	return noStore
}

var joseType = []string{wire.TypeJOSE}

// signedSet serves the trust set of one key as a signed statement. It needs no TLS, because a
// verifier can check it with the cluster's CA bundle. It is made only from a fresh state,
// because it calls all its keys good.
func (c *call) signedSet() error {
	key, err := keyName(c.r)
	if err != nil {
		return err
	}
	if err := c.awaitChange(c.r.URL.Path, func() (string, error) {
		v := c.Ledger.View()
		set, err := c.Sets.Set(v, key)
		if err != nil {
			return "", err
		}
		return signedSetETag(set, nextAlgorithmOf(v, key)), nil
	}); err != nil {
		return err
	}
	return c.sendSignedSet(key)
}

func (c *call) sendSignedSet(key lifecycle.KeyID) error {
	f, err := c.freshness()
	if err != nil {
		return err
	}
	if f.Level == ledger.Stale {
		return wire.Errorf(wire.Invalid, "%s: a trust set is not signed out of an old state", wire.HeaderConsistency).WithHint("ask for bounded")
	}
	snap, err := c.reader.Read(c.r.Context(), f)
	if err != nil {
		return err
	}
	s, err := c.newStatement(snap, f)
	if err != nil {
		return err
	}
	if err := transport.CheckConfirmed(snap.View, key); err != nil {
		return err
	}
	set, err := c.Sets.Set(snap.View, key)
	if err != nil {
		return err
	}
	next := nextAlgorithmOf(snap.View, key)
	c.w.Header()["Access-Control-Allow-Origin"] = anyone
	// A cacheable statement has no entity tag, or a cache would revalidate it beyond its expiry.
	conditional := s.nonce != "" || len(c.r.Header["Prefer"]) > 0
	if conditional {
		c.cacheIfFresh(snap, 0)
		if c.respondIfUnchanged(signedSetETag(set, next)) {
			return nil
		}
	}
	a, err := c.answers.get("set/"+string(key), s, func() (*answer, error) {
		age := set.MaxAge(instant(s.now))
		expires := s.now.Add(age)
		jws, err := s.sign(wire.TypTrustSet, func(notAfter time.Time, node string) any {
			return &wire.TrustSetClaims{Statement: s.commonFields(wire.TrustSetSubject(string(key)), expires, notAfter, node),
				Digest: set.Digest, MaxAgeSeconds: int64(age / time.Second), JWKS: json.RawMessage(set.JWKS), NextAlgorithmOf: next}
		})
		return &answer{control: s.control(expires), body: []byte(jws)}, err
	})
	if err != nil {
		return err
	}
	if conditional {
		a = &answer{control: noStore, body: a.body}
	}
	s.write(joseType, a)
	return nil
}

// nextAlgorithmOf returns the version that waits for verifiers to test its algorithm, or 0.
func nextAlgorithmOf(v *state.View, key lifecycle.KeyID) uint64 {
	if k := v.Key(key); v.NextAlgorithm(k) != "" {
		return k.Newest
	}
	return 0
}

// signedSetETag covers the claims on which a verifier acts, not the dates or the signature.
func signedSetETag(set *publish.TrustSet, nextAlgorithmOf uint64) string {
	return `"` + set.Digest + "." + strconv.FormatUint(nextAlgorithmOf, 10) + `"`
}

// unsigned reports whether to send a status answer without a signature after this error,
// rather than no answer.
func unsigned(err error) bool {
	return errors.Is(err, publish.ErrNoStatusKey) || errors.Is(err, publish.ErrNotDated)
}
