package issuing

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A certificate can reach the log after its request has failed. The journal of its signer then
// records it as not released, so the node that returns it later must record the release.

// replay returns the certificate of an earlier request with the same ID, or nil if there is none.
func (s *Service) replay(ctx context.Context, order *Order, digest [32]byte, verb string) (*Issued, error) {
	found, err := s.findEarlier(order, digest)
	if found == nil {
		return nil, err
	}
	if err := s.recordRelease(ctx, order.signingRequest(), verb, found.Serial); err != nil {
		return nil, err
	}
	// The caller or the certificate may have been revoked during the sync.
	found, err = s.findEarlier(order, digest)
	return s.withLimitWarnings(found), err
}

// Download returns a stored certificate to its requester, whom the caller has authorized. An ACME
// client gets its certificate this way, even if it never saw its request succeed. The result is nil
// if the certificate is only announced.
func (s *Service) Download(ctx context.Context, caller authority.Caller, c *lifecycle.Certificate) (*Issued, error) {
	found, err := WithChain(s.Ledger.View(), c)
	if found == nil || s.released.contains(c.Serial) {
		return found, err
	}
	if err := s.recordRelease(ctx, signing.Request{Caller: caller, ID: c.RequestID, Key: string(c.Issuer)}, "cert.issue", c.Serial); err != nil {
		return nil, err
	}
	return Find(s.Ledger.View(), c.Serial) // it may have been revoked during the sync
}

// recordRelease first has the voters confirm this node's state. A stalled leader may have applied a
// record that the cluster's log lacks, and nobody could revoke that certificate.
func (s *Service) recordRelease(ctx context.Context, req signing.Request, verb string, serial lifecycle.Serial) error {
	if _, err := s.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable}); err != nil {
		return fmt.Errorf("confirm the record of certificate %s: %w", serial, err)
	}
	if err := s.Signer.RecordStoredRelease(ctx, req, verb, serial); err != nil {
		return err
	}
	s.released.add(serial)
	return nil
}

// recentSerials contains the serial numbers that were added last. The zero value is empty.
type recentSerials struct {
	mu      sync.Mutex // guards the fields below
	serials [1024]lifecycle.Serial
	added   int
}

func (r *recentSerials) add(serial lifecycle.Serial) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.serials[r.added%len(r.serials)] = serial
	r.added++
}

func (r *recentSerials) contains(serial lifecycle.Serial) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Contains(r.serials[:min(r.added, len(r.serials))], serial)
}
