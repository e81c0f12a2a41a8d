package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// maxCachedStatuses bounds the memory of one VerifyConnection callback to a few megabytes.
const maxCachedStatuses = 10_000

// maxChainLookups bounds the CA certificates that one handshake looks up, because the peer chooses them.
const maxChainLookups = 32

// VerifyConnection returns a callback for [tls.Config.VerifyConnection] that rejects a peer whose
// certificate is revoked or on hold, or has a revoked CA in its chain. crypto/tls also calls it for
// resumed sessions. It does not close established connections.
//
// The peer's certificate must be the one that the cluster has stored. Each CA certificate is checked
// as the peer presented it. If crypto/tls has verified several chains, one without a revocation suffices.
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
		if err := cache.checkChains(s.VerifiedChains); err != nil {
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
	lookups map[statusKey]*statusLookup
}

// statusKey identifies a lookup by SHA-256 hashes.
type statusKey struct {
	cert    [sha256.Size]byte
	inChain bool              // cert is above the peer's certificate
	signer  [sha256.Size]byte // of the public key above such a certificate, if the chain has one
}

// statusLookup is a pending or finished status request.
type statusLookup struct {
	started time.Time
	done    chan struct{} // closed after status or err is set
	status  *CertificateStatus
	err     error
}

// checkChains succeeds if the peer's certificate is good, and one of its chains has no revoked link.
func (s *statusCache) checkChains(chains [][]*x509.Certificate) error {
	if err := s.checkLeaf(chains[0][0]); err != nil {
		return err
	}
	var first error
	checked := map[statusKey]error{}
	for _, chain := range chains {
		err := s.checkChain(chain, checked)
		if err == nil {
			return nil
		}
		first = cmp.Or(first, err)
	}
	return first
}

func (s *statusCache) checkLeaf(cert *x509.Certificate) error {
	status, err := s.get(statusKey{cert: sha256.Sum256(cert.Raw)}, func() (*CertificateStatus, error) {
		return s.client.CertificateStatusByIssuer(context.Background(), cert)
	})
	switch {
	case err != nil:
		return err
	case !status.Good() && status.Status != wire.Unverifiable:
		return fmt.Errorf("its status is %s", status.Status)
	case status.FingerprintSHA256 == "": // anyone can copy an issuer name and a serial number
		return errors.New("its status has no fingerprint, so it may be about another certificate")
	case status.Deadline != nil && (status.Deadline.Passed || time.Now().UnixMilli() >= int64(status.Deadline.At)):
		return fmt.Errorf("its chain is no longer valid: %s", status.Deadline.Detail)
	}
	return nil
}

// checkChain checks the CA certificates of chain. It starts at the top, so that nothing that a
// revoked CA has signed causes a lookup. checked has the results from the handshake's other chains.
func (s *statusCache) checkChain(chain []*x509.Certificate, checked map[statusKey]error) error {
	cas := chain[1:]
	for i, ca := range slices.Backward(cas) {
		key := statusKey{cert: sha256.Sum256(ca.Raw), inChain: true}
		var signer *x509.Certificate
		if i+1 < len(cas) {
			signer = cas[i+1]
			key.signer = sha256.Sum256(signer.RawSubjectPublicKeyInfo)
		} else if bytes.Equal(ca.RawIssuer, ca.RawSubject) {
			continue // no CRL lists a root, and the status of the next certificate covers its key
		}
		if _, ok := checked[key]; !ok {
			if len(checked) == maxChainLookups {
				return fmt.Errorf("its chains have more than %d CA certificates", maxChainLookups)
			}
			checked[key] = s.checkCA(key, ca, signer)
		}
		if err := checked[key]; err != nil {
			return fmt.Errorf("CA %q in its chain: %w", ca.Subject, err)
		}
	}
	return nil
}

func (s *statusCache) checkCA(key statusKey, ca, signer *x509.Certificate) error {
	status, err := s.get(key, func() (*CertificateStatus, error) {
		return s.client.CertificateStatusInChain(context.Background(), ca, signer)
	})
	if err != nil {
		return err
	}
	// Unknown is a current statement that no CRL of the cluster lists the certificate. A record cannot
	// be required, because there is none of what an offline root has signed. Unverifiable concerns the
	// CA's current chain, which need not be the one that the peer has presented.
	if !status.Good() && status.Status != wire.Unknown && status.Status != wire.Unverifiable {
		return fmt.Errorf("its status is %s", status.Status)
	}
	return nil
}

// get returns a cached status, or the result of fetch.
func (s *statusCache) get(key statusKey, fetch func() (*CertificateStatus, error)) (*CertificateStatus, error) {
	l, isNew := s.lookup(key)
	if isNew {
		if l.status, l.err = fetch(); l.err == nil {
			l.status.JWS = "" // most of its size
		}
		close(l.done)
	}
	<-l.done
	return l.status, l.err
}

// lookup returns the pending or cached lookup of a certificate. If it is new, the caller must finish it.
func (s *statusCache) lookup(key statusKey) (l *statusLookup, isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.lookups[key]; l != nil && l.usable(s.maxAge) {
		return l, false
	}
	if s.lookups == nil {
		s.lookups = map[statusKey]*statusLookup{}
	}
	delete(s.lookups, key)
	for evicted := range s.lookups { // in random order
		if len(s.lookups) < s.limit {
			break
		}
		delete(s.lookups, evicted)
	}
	l = &statusLookup{started: time.Now(), done: make(chan struct{})}
	s.lookups[key] = l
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
