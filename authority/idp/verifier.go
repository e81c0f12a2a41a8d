package idp

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxRemembered bounds the tokens that a node remembers, at some 600 bytes each.
const maxRemembered = 16 << 10

// Verifier verifies tokens and remembers valid ones until they expire. A remembered result is
// used only if the state has taken no rights away since.
type Verifier struct {
	mu   sync.RWMutex // guards seen
	seen map[[sha256.Size]byte]*Identified
}

// Identified says which principal a token belongs to.
type Identified struct {
	Principal string
	Admission lifecycle.Admission
	Token     string // issuer, subject and id, for the audit journal
	times     times
	epoch     uint64
}

// Identify returns the principal of a token. A nil Verifier remembers nothing.
func (r *Verifier) Identify(v *state.View, compact string, now lifecycle.Instant) (*Identified, error) {
	digest := sha256.Sum256([]byte(compact))
	if known := r.known(digest); known != nil && known.holds(v) {
		if err := known.times.check(now); err != nil {
			return nil, err
		}
		return known, nil
	}
	t, err := verify(v, compact, now)
	if err != nil {
		return nil, err
	}
	found := v.Identified(t.idp.Name, t.claims)
	if len(found) != 1 {
		return nil, notOne(t, found)
	}
	at := v.Position()
	who := &Identified{Principal: found[0].Name, Token: t.text, times: t.times, epoch: at.Epoch,
		Admission: lifecycle.Admission{Index: at.Index, IDP: t.idp.Name, ExpiresAt: t.ends}}
	r.remember(digest, who, now)
	return who, nil
}

// holds reports whether the result is still valid in a state.
func (i *Identified) holds(v *state.View) bool {
	p := v.Principal(i.Principal)
	return p != nil && p.RevokedAt == 0 && v.Position().Epoch == i.epoch && v.Admits(i.Principal, i.Admission)
}

// notOne explains why a token does not belong to exactly one principal.
func notOne(t *token, found []*lifecycle.Principal) error {
	if len(found) == 0 {
		subject := ""
		for _, c := range t.claims {
			if c.Name == "sub" {
				subject = c.Value
			}
		}
		example := lifecycle.Identity{IDP: t.idp.Name, Claims: []lifecycle.Claim{{Name: "sub", Value: subject}}}
		if example.LacksTenant(t.idp.Issuer) {
			example = example.WithTenant(t.idp.Issuer, "<ID>")
		}
		return fmt.Errorf("no principal has the claims of this token of %s; an admin gives it to one with: chancery principal grant NAME --jwt '%.300s'", t.idp.Name, example)
	}
	names := make([]string, len(found))
	for i, p := range found {
		names[i] = p.Name
	}
	slices.Sort(names) // the claims have no order
	return fmt.Errorf("the token stands for %d principals, %s: an admin names further claims for one of them (--jwt)", len(found), strings.Join(names, " and "))
}

func (r *Verifier) known(digest [sha256.Size]byte) *Identified {
	if r == nil {
		return nil
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.seen[digest]
}

func (r *Verifier) remember(digest [sha256.Size]byte, who *Identified, now lifecycle.Instant) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.seen == nil {
		r.seen = map[[sha256.Size]byte]*Identified{}
	}
	if len(r.seen) >= maxRemembered {
		r.forget(now)
	}
	r.seen[digest] = who
}

// forget makes room. It removes expired tokens first, and then others, which are verified
// again when they are used.
func (r *Verifier) forget(now lifecycle.Instant) {
	maps.DeleteFunc(r.seen, func(_ [sha256.Size]byte, who *Identified) bool { return who.times.ends <= now })
	for digest := range r.seen {
		if len(r.seen) < maxRemembered*7/8 {
			return
		}
		delete(r.seen, digest)
	}
}
