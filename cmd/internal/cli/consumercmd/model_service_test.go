package consumercmd

import (
	"crypto/ecdsa"
	"maps"
	"strings"
	"time"
)

// A credential is a JWT key pair or a certificate, as the operator knows it.
type credential struct {
	id      string // a kid or a serial number
	name    string
	version uint64           // of a key pair
	public  *ecdsa.PublicKey // of a key pair
	ca      *credential      // of a certificate
	server  bool
	test    bool // the cluster has issued it for the test identity

	revoked, held bool
	revokedAt     time.Time
	leakedAt      time.Time // when it was reported as compromised
	withdrawn     bool
}

func (c *credential) isRevoked() bool { return c.revoked || (c.ca != nil && c.ca.revoked) }

// leakIsOverdue reports whether people must be alerted about a machine that accepts the credential.
func (c *credential) leakIsOverdue() bool {
	return !c.leakedAt.IsZero() && (c.ca == nil || time.Since(c.leakedAt) >= leakGrace)
}

// revokedSince returns the time of the first revocation that is still in force.
func (c *credential) revokedSince() time.Time {
	byCA := c.ca != nil && c.ca.revoked
	if byCA && (!c.revoked || c.ca.revokedAt.Before(c.revokedAt)) {
		return c.ca.revokedAt
	}
	return c.revokedAt
}

type behavior string

const (
	correct           behavior = "is correct"
	neverReloads      behavior = "never reloads"
	onlyAddsKeys      behavior = "only adds keys"
	ignoresCRLs       behavior = "ignores CRLs"
	readsOneCRL       behavior = "reads one CRL"
	filtersNames      behavior = "filters names, and ignores CRLs"
	filtersAndChecks  behavior = "filters names, and checks CRLs"
	rejectsEverything behavior = "rejects everything"
	acceptsForgeries  behavior = "accepts forgeries"
	// Such a service asks the cluster about each certificate or kid that it has not cached as valid.
	caches behavior = "caches each status or key"
)

const (
	shortCache = 4 * time.Minute
	longCache  = 90 * time.Minute
)

// A service is the true state of a verifier. It is never modified, and shares no code with the product.
type service struct {
	behavior behavior
	loaded   map[*credential]bool // trusted key pairs, or the entries of its CRLs

	cacheFor time.Duration
	cached   map[*credential]time.Time // until when it takes each for valid
}

// reload returns the service after the agent has written its files.
func (s service) reload(files map[*credential]bool) *service {
	loaded := maps.Clone(files)
	switch s.behavior {
	case neverReloads:
		loaded = s.loaded
	case onlyAddsKeys:
		maps.Copy(loaded, s.loaded)
	case ignoresCRLs, filtersNames:
		clear(loaded)
	case readsOneCRL:
		maps.DeleteFunc(loaded, func(c *credential, _ bool) bool { return c.ca == nil || c.ca.name != "ca0" })
	}
	s.loaded = loaded
	return &s
}

func (s *service) lists(c *credential) bool { return c.ca != nil && (s.loaded[c] || s.loaded[c.ca]) }

func (s *service) isCached(c *credential, at time.Time) bool { return at.Before(s.cached[c]) }

// afterUse returns the service after a client has presented a credential.
func (s *service) afterUse(c *credential) *service {
	now := time.Now()
	if s.behavior != caches || s.isCached(c, now) || !s.acceptsAt(c, now) {
		return s
	}
	next := *s
	next.cached = map[*credential]time.Time{}
	maps.Copy(next.cached, s.cached)
	next.cached[c] = now.Add(s.cacheFor)
	return &next
}

func (s *service) acceptsAt(c *credential, at time.Time) bool {
	filters := s.behavior == filtersNames || s.behavior == filtersAndChecks
	switch {
	case s.behavior == rejectsEverything:
		return false
	case s.behavior == acceptsForgeries:
		return true
	case c.ca == nil:
		return s.loaded[c] || s.isCached(c, at)
	case filters && strings.HasPrefix(c.name, "job"):
		return false
	}
	return !s.lists(c) || (s.isCached(c, at) && !s.loaded[c.ca]) // it checks the CA each time
}
