package consumer

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	challengeLife = 5 * lifecycle.Minute
	maxKIDs       = 64 // of one challenge: eight signatures each
	goodItems     = signing.CanaryItems / 2
)

// Challenge is what one instance gets in order to prove that it verifies with its public
// keys.
type Challenge struct {
	ID        string // "" = everything is proven
	Digest    string // of the trust set now
	ExpiresAt lifecycle.Instant
	KIDs      []CanaryKID
	Proven    []string // by this instance, before
	Missing   []Missing
	Algorithm *AlgorithmTest // nil unless a new algorithm waits for this instance's proof
}

// CanaryKID has the canaries of one public key. Challenges share its slices, which must not be changed.
type CanaryKID struct {
	KID      string
	Version  uint64
	Alg      lifecycle.Algorithm
	Node     lifecycle.NodeID
	Messages [][]byte
	Sigs     [][]byte // DER for ECDSA; half of them are not of KID
}

// Missing is a kid without canaries, and why its node gave none.
type Missing struct {
	KID  string
	Node lifecycle.NodeID
	Why  string
}

// Challenge makes canaries of each kid of a key that could sign soon and that the instance
// has not proven yet. The caller must be allowed to act for the consumer.
func (s *Service) Challenge(ctx context.Context, v *state.View, con *lifecycle.Consumer, key lifecycle.KeyID, instance string) (*Challenge, error) {
	if err := lifecycle.CheckInstanceLabel(instance); err != nil {
		return nil, authority.Refuse(state.Invalid, "add ?instance= with the host's or pod's name", "%v", err)
	}
	if !con.Lists(key) {
		return nil, notADependent(con, key)
	}
	set, err := s.Sets.Set(v, key)
	if err != nil {
		return nil, err
	}
	now := s.now()
	c := &Challenge{Digest: set.Digest}
	var proven []string
	if r := v.Confirmation(con.Name, key, instance); r != nil && r.Standing(now) {
		proven = r.Proven
	}
	var ask []*lifecycle.Instance
	for _, i := range set.Instances {
		switch {
		case hasKID(proven, i.KID):
			c.Proven = append(c.Proven, i.KID)
		case slices.ContainsFunc(v.InstancesByKID(i.KID), v.Provable) && len(ask) < maxKIDs:
			ask = append(ask, i)
		}
	}
	next := unprovenAlgorithm(v, con, key, instance, now)
	if len(ask) == 0 && next == "" {
		return c, nil
	}
	p := &pending{recipient: recipient{con.Name, instance, key}, good: map[string]uint16{}}
	if next != "" {
		p.algorithmOf = v.Key(key).Newest
		if c.Algorithm, p.algorithmGood, err = s.algorithmTest(set, p.algorithmOf, next); err != nil {
			return nil, err
		}
	}
	return c, s.fill(ctx, v, con, c, p, ask)
}

// unprovenAlgorithm returns the key's next algorithm, unless the instance has proven it.
func unprovenAlgorithm(v *state.View, con *lifecycle.Consumer, key lifecycle.KeyID, instance string, now lifecycle.Instant) lifecycle.Algorithm {
	k := v.Key(key)
	next := v.NextAlgorithm(k)
	if r := v.Confirmation(con.Name, key, instance); next != "" && r != nil && r.Standing(now) && v.ProvesNextAlgorithm(k, r) {
		return ""
	}
	return next
}

// fill has the canaries signed, on all nodes at the same time, and remembers which are
// valid.
func (s *Service) fill(ctx context.Context, v *state.View, con *lifecycle.Consumer, c *Challenge, p *pending, ask []*lifecycle.Instance) error {
	key := v.Key(p.key)
	kids, whys := make([]*canarySet, len(ask)), make([]error, len(ask))
	var wg sync.WaitGroup
	for n, i := range ask {
		wg.Go(func() { kids[n], whys[n] = s.canariesOfKID(ctx, v, con, key, i.KID, p.instance) })
	}
	wg.Wait()
	if ctx.Err() != nil { // an abandoned request must not replace the challenge of its retry
		return fmt.Errorf("%w: the canaries were not signed in time", ledger.ErrBusy)
	}
	p.expiresAt = s.now().Add(challengeLife)
	v = s.Ledger.View() // one kid may have been revoked while another's holder was slow
	for n, i := range ask {
		if whys[n] == nil && !slices.ContainsFunc(v.InstancesByKID(i.KID), v.Provable) {
			whys[n] = errors.New("the key may no longer sign")
		}
		if whys[n] != nil {
			c.Missing = append(c.Missing, Missing{KID: i.KID, Node: i.Node, Why: whys[n].Error()})
			continue
		}
		p.good[i.KID] = kids[n].good
		c.KIDs = append(c.KIDs, kids[n].CanaryKID)
	}
	if len(c.KIDs) == 0 && c.Algorithm == nil {
		return nil
	}
	p.id = string(s.Ledger.NodeID()) + "." + newNonce()
	c.ID, c.ExpiresAt = p.id, p.expiresAt
	return s.challenges.add(p, s.now(), con.MaxInstances())
}

// Answer is an instance's answer to a challenge.
type Answer struct {
	Challenge string           `json:"challenge"`
	Consumer  string           `json:"consumer"`
	Instance  string           `json:"instance"`
	Key       lifecycle.KeyID  `json:"key"`
	Verified  map[string][]int `json:"verified"`            // kid -> items that are good
	Algorithm []int            `json:"algorithm,omitempty"` // the good items of the AlgorithmTest
}

// Check checks the size of an answer before it is used.
func (a *Answer) Check() error {
	if len(a.Challenge) > maxChallengeBytes || len(a.Verified) > maxKIDs || len(a.Algorithm) > signing.CanaryItems {
		return authority.Refuse(state.Invalid, "", "an answer about %d kids to a challenge of %d bytes", len(a.Verified), len(a.Challenge))
	}
	for kid, items := range a.Verified {
		if len(items) > signing.CanaryItems {
			return authority.Refuse(state.Invalid, "", "kid %.60q: %d items of %d", kid, len(items), signing.CanaryItems)
		}
	}
	return nil
}

const maxChallengeBytes = 64 + 1 + 32 // node id, dot, nonce

// Verdict says what an answer proves.
type Verdict struct {
	Proven []string   `json:"proven"` // kids, ascending
	Code   state.Code `json:"code,omitempty"`
	Why    string     `json:"why,omitempty"` // nothing is proven

	AlgorithmOf uint64 `json:"algorithm_of,omitempty"` // the version whose algorithm is proven
}

// Judge checks the answer to a challenge that this node made. The challenge cannot be used
// again, whether the answer is right or wrong, unless it was made for somebody else.
func (s *Service) Judge(a Answer) Verdict {
	if err := a.Check(); err != nil {
		return Verdict{Code: state.Invalid, Why: err.Error()}
	}
	from := recipient{a.Consumer, a.Instance, a.Key}
	p := s.challenges.take(a.Challenge, from)
	switch {
	case p == nil || s.now() >= p.expiresAt:
		return Verdict{Code: state.ChallengeUnknown, Why: fmt.Sprintf("the challenge is unknown, was used, or is older than %s: ask for another", challengeLife)}
	case p.recipient != from:
		return Verdict{Code: state.ChallengeOther, Why: "the challenge was not given to this instance of this consumer for this key"}
	}
	return p.judge(a)
}

// judge compares an answer with the valid items. One wrong kid makes the whole answer
// wrong: an instance that accepts an invalid signature does not verify.
func (p *pending) judge(a Answer) (v Verdict) {
	for kid, items := range a.Verified {
		good, ok := p.good[kid]
		if !ok {
			return Verdict{Code: state.UnknownKID, Why: fmt.Sprintf("the challenge has no canaries of kid %.60q", kid)}
		}
		if wrong := compareItems("kid "+kid, items, good); wrong.Code != "" {
			return wrong
		}
		v.Proven = append(v.Proven, kid)
	}
	if len(a.Algorithm) > 0 {
		if p.algorithmOf == 0 {
			return Verdict{Code: state.Invalid, Why: "the challenge has no algorithm test"}
		}
		if wrong := compareItems("the algorithm test", a.Algorithm, p.algorithmGood); wrong.Code != "" {
			return wrong
		}
		v.AlgorithmOf = p.algorithmOf
	}
	slices.Sort(v.Proven)
	return v
}

// compareItems returns a Verdict with a Code unless items are exactly the bits of good.
func compareItems(what string, items []int, good uint16) Verdict {
	var said uint16
	for _, n := range items {
		if n < 0 || n >= signing.CanaryItems || said&(1<<n) != 0 {
			return Verdict{Code: state.Invalid, Why: fmt.Sprintf("item %d of %s: items are 0 to %d, each once", n, what, signing.CanaryItems-1)}
		}
		said |= 1 << n
	}
	if subtle.ConstantTimeEq(int32(said), int32(good)) != 1 {
		return Verdict{Code: state.CanaryFailed, Why: what + ": the items that were called good are not those that are: the instance does not verify with this key"}
	}
	return Verdict{}
}

// verdict brings an answer to the node that made the challenge.
func (s *Service) verdict(ctx context.Context, v *state.View, a Answer) (Verdict, error) {
	if err := a.Check(); err != nil {
		return Verdict{}, err
	}
	node, _, ok := strings.Cut(a.Challenge, ".")
	holder := v.Node(lifecycle.NodeID(node))
	var out Verdict
	switch {
	case !ok || holder == nil:
		out = Verdict{Code: state.ChallengeUnknown, Why: "the challenge is none of this cluster's: ask for one"}
	case holder.ID == s.Ledger.NodeID():
		out = s.Judge(a)
	default:
		var err error
		if out, err = s.Peers.AnswerChallenge(ctx, holder.ID, a); err != nil {
			if errors.Is(err, context.Canceled) {
				return Verdict{}, err
			}
			s.Log.Warn("ask the node that made a challenge", "node", holder.Name, "err", err)
			out = Verdict{Code: state.ChallengeUnknown, Why: fmt.Sprintf("node %s, which made the challenge, does not answer: ask for another", holder.Name)}
		}
	}
	if out.Code != "" {
		return Verdict{}, authority.Refuse(out.Code, "GET /v1/consumers/"+a.Consumer+"/challenge?key="+string(a.Key)+"&instance="+a.Instance, "%s", out.Why)
	}
	return out, nil
}

// newNonce returns 128 random bits in hex.
func newNonce() string {
	b := make([]byte, 16)
	rand.Read(b) // never fails: crypto/rand ends the process instead
	return hex.EncodeToString(b)
}

func notADependent(con *lifecycle.Consumer, key lifecycle.KeyID) error {
	return authority.Refuse(state.NotADependent, "chancery consumer show "+con.Name, "consumer %s is not registered for key %.80q", con.Name, key)
}
