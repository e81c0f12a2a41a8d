package store

import (
	"errors"
	"io"

	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
)

// Snapshot is one state that stays readable while it is written out. Apply continues
// meanwhile. Pages that it frees stay in the file until Release.
type Snapshot struct {
	store *Store
	pin   *pinned
	// applied is the volume at the start, which Kept subtracts.
	applied int64
}

// Snapshot holds the newest state. It returns at once.
func (s *Store) Snapshot() (*Snapshot, error) {
	applied := s.volume.applied.Load()
	p, err := s.pin()
	if err != nil {
		return nil, err
	}
	return &Snapshot{store: s, pin: p, applied: applied}, nil
}

// Position returns the position of this state.
func (n *Snapshot) Position() state.Position { return n.pin.root.Meta.Position() }

// Digest returns the digest of this state.
func (n *Snapshot) Digest() [32]byte { return n.pin.root.Meta.Digest() }

// Write streams the state. It returns *Altered if the file does not contain what Apply wrote.
func (n *Snapshot) Write(w io.Writer) (snapshot.Header, error) {
	h, err := snapshot.Write(w, newWalk(n.pin.tx))
	return h, n.writeError(err)
}

// WriteForSigning is like Write, but returns the text that nodes sign.
func (n *Snapshot) WriteForSigning(w io.Writer) (statement []byte, err error) {
	statement, err = snapshot.WriteForSigning(w, newWalk(n.pin.tx))
	return statement, n.writeError(err)
}

func (n *Snapshot) writeError(err error) error {
	if _, ok := errors.AsType[*snapshot.Mismatch](err); ok {
		return altered(n.pin.root.Meta.Index, err)
	}
	return err
}

// Kept says that the written snapshot is durable. The volume for the next one counts from
// here.
func (n *Snapshot) Kept() { n.store.volume.applied.Add(-n.applied) }

// Release ends the transaction. Call it once.
func (n *Snapshot) Release() { n.pin.release() }
