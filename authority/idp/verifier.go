package idp

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxRememberedBytes bounds the total size of the cached tokens. Their parsed claims take a few
// times as much memory.
const maxRememberedBytes = 16 << 20

// Verifier verifies tokens and remembers valid ones until they expire. A remembered result is
// used only if the state has taken no rights away since.
type Verifier struct {
	Fetched KeyCache

	mu    sync.RWMutex // guards seen and bytes
	seen  map[cacheKey]*Identified
	bytes int
}

// A cacheKey identifies a token and the principal that the request selected for it.
type cacheKey struct {
	digest    [sha256.Size]byte
	principal string
	byRole    bool // see IdentifyByRole
}

// Identified says which principal a token belongs to.
type Identified struct {
	Principal string
	Person    lifecycle.PersonID // "" unless the provider has single sign-on
	Admission lifecycle.Admission
	Rule      lifecycle.Source // the first rule of the principal that matches
	Token     string           // issuer, subject and id, for the audit journal
	Claims    lifecycle.TokenClaims
	key       lifecycle.IDPKey // that verified the token
	size      int              // of the token
	times     times
	epoch     uint64
	sub       lifecycle.PersonSub // of the token, even if Admission omits it
}

// Identify returns the principal of a token. A nil Verifier remembers nothing, and has fetched
// no keys.
func (r *Verifier) Identify(v *state.View, compact string, now lifecycle.Instant) (*Identified, error) {
	return r.IdentifyAs(v, compact, "", now)
}

// IdentifyAs is Identify for a request that may select one of the principals that a person's token
// matches. A workload's token must match only one, and principal has no effect on it.
func (r *Verifier) IdentifyAs(v *state.View, compact, principal string, now lifecycle.Instant) (*Identified, error) {
	return r.identify(v, compact, principal, false, now)
}

// IdentifyByRole is IdentifyAs for a Vault login, whose role also selects among the principals that a
// workload's token matches.
func (r *Verifier) IdentifyByRole(v *state.View, compact, role string, now lifecycle.Instant) (*Identified, error) {
	return r.identify(v, compact, role, true, now)
}

func (r *Verifier) identify(v *state.View, compact, principal string, byRole bool, now lifecycle.Instant) (*Identified, error) {
	key := cacheKey{sha256.Sum256([]byte(compact)), principal, byRole}
	if known := r.known(key); known != nil && known.holds(v) && r.trusts(v, known.Admission.IDP, known.key) {
		if err := known.times.check(now); err != nil {
			return nil, err
		}
		return known, nil
	}
	t, err := verify(v, compact, now)
	if err != nil {
		return nil, err
	}
	if !r.trusts(v, t.idp.Name, t.key) {
		return nil, &UnconfirmedKeyError{IDP: t.idp.Name, kid: t.key.KID}
	}
	if v.ProviderKeyBlocked(t.idp, t.key) {
		return nil, fmt.Errorf("the token is signed with key %.80q, which was reported as compromised: replace that key at %s", t.key.KID, t.idp.Name)
	}
	p, err := principalOf(v, t, principal, byRole)
	if err != nil {
		return nil, err
	}
	at := v.Position()
	who := &Identified{Principal: p.Name, Person: t.person, Token: t.text, Claims: t.claims, key: t.key, size: len(compact), times: t.times, epoch: at.Epoch, sub: t.sub,
		Admission: lifecycle.Admission{Index: at.Index, IDP: t.idp.Name, ExpiresAt: t.ends, PersonSub: t.sub}}
	for _, rule := range slices.Backward(p.Identities) {
		if rule.IDP == t.idp.Name && rule.MatchesToken(t.claims) && !rule.LacksTenant(t.idp.Issuer) {
			who.Rule = rule.Source()
		}
	}
	if principal == "" || principal == p.Name { // other values would let one token fill the cache
		r.remember(key, who, now)
	}
	return who, nil
}

func principalOf(v *state.View, t *token, requested string, byRole bool) (*lifecycle.Principal, error) {
	switch found := v.PrincipalsOfToken(t.idp.Name, t.claims); {
	case t.person != "":
		return selectPrincipal(t, found, requested)
	case byRole && slices.Contains(principalNames(found), requested):
		return v.Principal(requested), nil
	case len(found) != 1:
		return nil, notOne(t, found)
	default:
		return found[0], nil
	}
}

// EarliestIssue returns the earliest time at which the token can have been issued. That is before
// its claim iat, because the provider's clock may be ahead. Without that claim, it is negative.
func (i *Identified) EarliestIssue() lifecycle.Instant {
	return i.times.issued - lifecycle.Instant(skew)
}

// trusts reports whether this node may use a provider's key from the log.
func (r *Verifier) trusts(v *state.View, provider string, key lifecycle.IDPKey) bool {
	if !v.Cluster().Settings.RequiresSignatures() {
		return true
	}
	p := v.IDP(provider)
	return !p.Fetched() || r != nil && r.Fetched.contains(p, key) // the caller's signature covers fixed keys
}

// holds reports whether the result is still valid in a state.
func (i *Identified) holds(v *state.View) bool {
	p := v.Principal(i.Principal)
	return p != nil && p.RevokedAt == 0 && v.Position().Epoch == i.epoch && v.Admits(i.Principal, i.Admission) &&
		i.Admission.PersonSub == i.sub && !v.PersonRevokedSince(i.Person, i.Admission) &&
		!v.ProviderKeyBlocked(v.IDP(i.Admission.IDP), i.key)
}

// notOne explains why a token does not belong to exactly one principal.
func notOne(t *token, found []*lifecycle.Principal) error {
	if len(found) == 0 {
		return fmt.Errorf("no principal has the claims of this token of %s; an admin gives it to one with: chancery principal grant NAME --jwt '%.300s'", t.idp.Name, suggestRule(t))
	}
	return fmt.Errorf("the token stands for %d principals, %s: an admin names further claims for one of them (--jwt), or a Vault login's role selects one", len(found), strings.Join(principalNames(found), " and "))
}

func (r *Verifier) known(key cacheKey) *Identified {
	if r == nil {
		return nil
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.seen[key]
}

func (r *Verifier) remember(key cacheKey, who *Identified, now lifecycle.Instant) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.seen == nil {
		r.seen = map[cacheKey]*Identified{}
	}
	r.evict(key)
	if r.bytes >= maxRememberedBytes {
		r.forget(now)
	}
	r.seen[key] = who
	r.bytes += who.size
}

func (r *Verifier) evict(key cacheKey) {
	if who := r.seen[key]; who != nil {
		r.bytes -= who.size
		delete(r.seen, key)
	}
}

// forget makes room. It removes expired tokens first, and then others, which are verified
// again when they are used.
func (r *Verifier) forget(now lifecycle.Instant) {
	for key, who := range r.seen {
		if who.times.ends <= now {
			r.evict(key)
		}
	}
	for key := range r.seen {
		if r.bytes < maxRememberedBytes*7/8 {
			return
		}
		r.evict(key)
	}
}

// suggestRule returns a rule for a token that no principal has. At a multi-tenant issuer it uses
// the recommended tenant claim, because names in a subject can pass to another owner.
func suggestRule(t *token) string {
	issuer := t.idp.Issuer
	rule := lifecycle.Identity{IDP: t.idp.Name, Extended: true}.WithTenant(issuer, "")
	if len(rule.Claims) == 0 {
		rule.Claims = []lifecycle.Claim{{Name: "sub"}}
	}
	first := &rule.Claims[0]
	if first.Value = t.claims.Text(first.Name); first.Value == "" || strings.Contains(first.Value, "'") {
		first.Value = "<ID>"
	}
	if ref := t.claims.Text("ref"); first.Name != "sub" && ref != "" && !strings.Contains(ref, "'") {
		rule.Claims = append(rule.Claims, lifecycle.Claim{Name: "ref", Value: ref})
	}
	if rule.HasPattern() { // the token must not choose a wildcard
		rule = rule.Exact()
	}
	return rule.Rule()
}
