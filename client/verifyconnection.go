package client

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// maxCachedStatuses bounds the memory of one VerifyConnection callback to a few megabytes.
const maxCachedStatuses = 10_000

// VerifyConnection returns a callback for [tls.Config.VerifyConnection] that rejects a peer whose
// certificate is revoked or on hold, or has a revoked CA in its chain. crypto/tls also calls it for
// resumed sessions. It does not close established connections.
//
// The callback caches each status for maxAge, so a revocation can take that long to apply. Concurrent
// handshakes with one certificate share a lookup, which needs no credentials if Config.Public is set.
//
// It fails closed. It rejects the peer if no node responds within Config.Timeout, if the cluster
// does not know the certificate, or if crypto/tls has not verified its chain. A server must therefore
// use [tls.RequireAndVerifyClientCert]. Set Config.OnRecovery to keep accepting peers after the
// cluster is restored.
func (c *Client) VerifyConnection(maxAge time.Duration) func(tls.ConnectionState) error {
	cache := &statusCache{client: c, maxAge: maxAge, limit: maxCachedStatuses}
	return func(s tls.ConnectionState) error {
		if len(s.VerifiedChains) == 0 {
			return errors.New("check revocation: the peer has no verified certificate")
		}
		cert := s.VerifiedChains[0][0]
		if err := cache.check(cert); err != nil {
			return fmt.Errorf("check revocation of certificate %x: %w", cert.SerialNumber.Bytes(), err)
		}
		return nil
	}
}

type statusCache struct {
	client *Client
	maxAge time.Duration
	limit  int

	mu      sync.Mutex // guards lookups, so that only one handshake starts the lookup of a certificate
	lookups map[[sha256.Size]byte]*statusLookup
}

// statusLookup is a pending or finished status request.
type statusLookup struct {
	started time.Time
	done    chan struct{} // closed after status or err is set
	status  *CertificateStatus
	err     error
}

func (s *statusCache) check(cert *x509.Certificate) error {
	l, isNew := s.lookup(sha256.Sum256(cert.Raw))
	if isNew {
		if l.status, l.err = s.client.CertificateStatusByIssuer(context.Background(), cert); l.err == nil {
			l.status.JWS = "" // most of its size
		}
		close(l.done)
	}
	<-l.done
	switch status := l.status; {
	case l.err != nil:
		return l.err
	case !status.Good():
		return fmt.Errorf("its status is %s", status.Status)
	case status.Deadline != nil && (status.Deadline.Passed || time.Now().UnixMilli() >= int64(status.Deadline.At)):
		return fmt.Errorf("its chain is no longer valid: %s", status.Deadline.Detail)
	}
	return nil
}

// lookup returns the pending or cached lookup of a certificate. If it is new, the caller must finish it.
func (s *statusCache) lookup(fingerprint [sha256.Size]byte) (l *statusLookup, isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.lookups[fingerprint]; l != nil && l.usable(s.maxAge) {
		return l, false
	}
	if s.lookups == nil {
		s.lookups = map[[sha256.Size]byte]*statusLookup{}
	}
	delete(s.lookups, fingerprint)
	for evicted := range s.lookups { // in random order
		if len(s.lookups) < s.limit {
			break
		}
		delete(s.lookups, evicted)
	}
	l = &statusLookup{started: time.Now(), done: make(chan struct{})}
	s.lookups[fingerprint] = l
	return l, true
}

// usable is false for errors and indeterminate results, so that the next handshake tries again.
func (l *statusLookup) usable(maxAge time.Duration) bool {
	select {
	case <-l.done:
		return l.err == nil && l.status.Status != wire.Indeterminate && time.Since(l.started) < maxAge
	default:
		return true
	}
}
