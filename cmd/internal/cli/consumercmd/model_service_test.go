package consumercmd

import (
	"maps"
	"strings"
	"time"
)

// A credential is a JWT key pair or a certificate, as the operator knows it.
type credential struct {
	id      string // a kid or a serial number
	name    string
	version uint64      // of a key pair
	ca      *credential // of a certificate
	server  bool

	revoked, held bool
	revokedAt     time.Time
	leakedAt      time.Time // when it was reported as compromised
	withdrawn     bool

	// acceptedBy is the service if it accepted the credential at its last probe, while that was revoked.
	acceptedBy *service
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
)

// A service is the true state of a verifier. It is never modified, and shares no code with the product.
type service struct {
	behavior    behavior
	saysRevoked bool
	loaded      map[*credential]bool // trusted key pairs, or the entries of its CRLs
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

func (s *service) accepts(c *credential) bool {
	filters := s.behavior == filtersNames || s.behavior == filtersAndChecks
	switch {
	case s.behavior == rejectsEverything:
		return false
	case c.ca == nil:
		return s.loaded[c]
	case filters && strings.HasPrefix(c.name, "job"):
		return false
	}
	return !s.lists(c)
}
