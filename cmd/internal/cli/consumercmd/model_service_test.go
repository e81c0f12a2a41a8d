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
	ocspURL string // of a certificate; may be empty
	test    bool   // the cluster has issued it for the test identity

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
	// Such a service asks modelResponder about each certificate that has that URL, and admits all others.
	usesOnlyOCSP behavior = "uses only OCSP"

	resumesSessions  behavior = "checks CRLs, except in a resumed session"
	resumesAndChecks behavior = "resumes sessions, and checks CRLs in them too"
)

const (
	shortCache = 4 * time.Minute
	longCache  = 90 * time.Minute

	modelResponder = "http://127.0.0.1:1/ocsp"
)

// A service is the true state of a verifier. It is never modified, and shares no code with the product.
type service struct {
	behavior behavior
	loaded   map[*credential]bool // trusted key pairs, or the entries of its CRLs

	cacheFor time.Duration
	cached   map[*credential]time.Time // until when it takes each for valid

	// A session works while the service resumes sessions, and has the ticket key that it had at the login.
	ticketKey int
	sessions  map[*credential]bool // the credentials whose holders have a session under ticketKey
}

// restart returns a service without its cache. Its ticket key is in a file.
func (s *service) restart(b behavior, cacheFor time.Duration) service {
	return service{behavior: b, loaded: s.loaded, cacheFor: cacheFor, ticketKey: s.ticketKey, sessions: s.sessions}
}

func (s service) withNewTicketKey() *service {
	s.ticketKey++
	s.sessions = nil
	return &s
}

func (s *service) resumes() bool {
	return s.behavior == resumesSessions || s.behavior == resumesAndChecks
}

// asksCluster reports whether it learns of a revocation without the agent's files.
func (s *service) asksCluster() bool { return s.behavior == caches || s.behavior == usesOnlyOCSP }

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
	case usesOnlyOCSP:
		maps.DeleteFunc(loaded, func(c *credential, _ bool) bool { return c.ca != nil && c.ocspURL != modelResponder })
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
	if s.resumes() && !s.sessions[c] && s.acceptsAt(c, now) {
		next := *s
		next.sessions = map[*credential]bool{c: true}
		maps.Copy(next.sessions, s.sessions)
		return &next
	}
	if s.behavior != caches || s.isCached(c, now) || !s.acceptsAt(c, now) {
		return s
	}
	next := *s
	next.cached = map[*credential]time.Time{}
	maps.Copy(next.cached, s.cached)
	next.cached[c] = now.Add(s.cacheFor)
	return &next
}

// acceptsAt reports whether the holder of a credential gets in, with or without a session.
func (s *service) acceptsAt(c *credential, at time.Time) bool {
	return s.acceptsNewConnection(c, at) || (s.behavior == resumesSessions && s.sessions[c])
}

func (s *service) acceptsNewConnection(c *credential, at time.Time) bool {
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
