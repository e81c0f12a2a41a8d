package fsm

import (
	"errors"
	"fmt"
	"io"

	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/store"
)

// Pinned is a state that a backup reads while further entries are applied. Raft knows nothing
// of it.
type Pinned struct {
	*store.Snapshot
	fsm *FSM
}

// Pin holds the newest state until Release.
func (f *FSM) Pin() (*Pinned, error) {
	if err := f.Err(); err != nil {
		return nil, err
	}
	snap, err := f.store.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("pin state: %w", err)
	}
	return &Pinned{snap, f}, nil
}

// Write streams the state in the format of package snapshot. If the state file was changed,
// the FSM stops.
func (p *Pinned) Write(w io.Writer) (snapshot.Header, error) {
	h, err := p.Snapshot.Write(w)
	p.haltIfAltered(err)
	return h, err
}

// WriteForSigning is like Write, but returns the text that nodes sign.
func (p *Pinned) WriteForSigning(w io.Writer) (statement []byte, err error) {
	statement, err = p.Snapshot.WriteForSigning(w)
	p.haltIfAltered(err)
	return statement, err
}

func (p *Pinned) haltIfAltered(err error) {
	if _, ok := errors.AsType[*store.Altered](err); ok {
		p.fsm.halt(err)
	}
}
