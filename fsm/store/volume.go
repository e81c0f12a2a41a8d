package store

import "sync/atomic"

// minSnapshotBytes is the volume of entries after which a snapshot is worth its cost.
const minSnapshotBytes = 64 << 20

// volume counts what decides when the next snapshot is due.
type volume struct {
	applied atomic.Int64 // bytes of the entries since the newest snapshot
}

// Sizes are the sizes of the state file, in bytes.
type Sizes struct {
	FileBytes    int64 // up to the last used page
	FreeBytes    int64 // unused pages before it
	AppliedBytes int64 // entries applied since the newest snapshot
}

// Sizes returns the sizes of the file. It fails only after Close.
func (s *Store) Sizes() (Sizes, error) {
	gen, err := s.acquire()
	if err != nil {
		return Sizes{}, err
	}
	defer gen.release()
	tx, err := gen.db.Begin(false)
	if err != nil {
		return Sizes{}, err
	}
	defer func() { _ = tx.Rollback() }() // fails only for a finished transaction
	st := gen.db.Stats()
	free := int64(st.FreePageN+st.PendingPageN) * int64(gen.db.Info().PageSize)
	return Sizes{FileBytes: tx.Size(), FreeBytes: free, AppliedBytes: s.volume.applied.Load()}, nil
}

// SnapshotDue reports whether enough was applied since the newest snapshot to consider another.
func (s *Store) SnapshotDue() bool { return s.volume.applied.Load() >= minSnapshotBytes }
