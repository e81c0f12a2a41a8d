package crl

import (
	"bytes"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Served describes a stored CRL for health.Cluster.
func (s *Store) Served(kid string, shard uint64) health.ServedCRL {
	p := s.Get(kid, shard)
	if p == nil {
		return health.ServedCRL{}
	}
	return health.ServedCRL{Number: p.Number, AtIndex: p.atIndex, ThisUpdate: lifecycle.Instant(p.ThisUpdate.UnixMilli()), NextUpdate: lifecycle.Instant(p.NextUpdate.UnixMilli())}
}

// RecordIndex copies the log index from row, which may be nil, to the stored CRL that row describes.
// The state drops that index as soon as the next CRL number is reserved.
func (s *Store) RecordIndex(row *lifecycle.CRLState) {
	if row == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	id := listID{row.KID, row.Shard}
	if p := s.lists[id]; p != nil && p.atIndex == 0 && p.Number == row.Number && bytes.Equal(p.TBSHash[:], row.TBSHash) {
		indexed := *p // readers use p without the lock
		indexed.atIndex = row.AtIndex
		s.lists[id] = &indexed
	}
}
