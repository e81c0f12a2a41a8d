package cluster

import (
	"bytes"
	"errors"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/state"
)

// simHistory is what the nodes of a simulation have applied and acknowledged. The first observation of a
// fact is recorded, and every later one must agree with it.
type simHistory struct {
	t testing.TB

	mu       sync.Mutex // proposals finish in their own goroutines
	writes   map[string]*write
	entries  map[uint64][]byte   // the digest of the entry at an applied index
	states   map[uint64][32]byte // the digest of the state at an index
	last     uint64              // the highest index that was applied or acknowledged
	verified map[*Node]uint64    // the index through which a node has been checked
}

// write is the fate of a proposed join token.
type write struct {
	index    uint64 // where it was acknowledged or applied; 0 if it was neither
	rejected bool   // the leader promised that it will never be committed
}

func newSimHistory(t testing.TB) *simHistory {
	return &simHistory{t: t, writes: map[string]*write{}, entries: map[uint64][]byte{}, states: map[uint64][32]byte{}, verified: map[*Node]uint64{}}
}

func (h *simHistory) proposed(token string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.writes[token] = new(write)
}

// finished records the result of a proposal.
func (h *simHistory) finished(token string, o state.Outcome, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch w := h.writes[token]; {
	case errors.Is(err, ledger.ErrIndeterminate):
	case err != nil:
		w.rejected = true
	case !o.OK():
		h.t.Errorf("%s: %v", token, o.Err())
	case w.index != 0 && w.index != o.Index:
		h.t.Errorf("%s was acknowledged at %d and applied at %d", token, o.Index, w.index)
	default:
		w.index, h.last = o.Index, max(h.last, o.Index)
	}
}

func (h *simHistory) lastIndex() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.last
}

// check compares a node with the history. No goroutine of the node may be running.
func (h *simHistory) check(m *member) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := m.node.Load()
	if m.why() != nil || n.Conflict() != nil {
		h.t.Errorf("%s stopped following: reason %v, conflict %+v", m.name, m.why(), n.Conflict())
	}
	at, digest := n.fsm.Digest()
	from := h.verified[n]
	if at.Index < from {
		h.t.Errorf("%s went back from entry %d to %d", m.name, from, at.Index)
	}
	if want, ok := h.states[at.Index]; ok && want != digest {
		h.t.Errorf("%s has a different state at entry %d", m.name, at.Index)
	}
	h.states[at.Index], h.last, h.verified[n] = digest, max(h.last, at.Index), at.Index
	h.checkWrites(m.name, n.View())
	h.checkEntries(m.name, n.logs, from+1, at.Index)
}

// checkWrites requires that a state has exactly the writes up to its index.
func (h *simHistory) checkWrites(name string, v *state.View) {
	at := v.Position().Index
	for token, w := range h.writes {
		switch row := v.JoinToken(token); {
		case row == nil:
			if w.index != 0 && w.index <= at {
				h.t.Errorf("%s is at entry %d and lacks %s of entry %d", name, at, token, w.index)
			}
		case w.rejected:
			h.t.Errorf("%s applied %s, which the leader had rejected", name, token)
		case w.index != 0 && w.index != row.Created.Index:
			h.t.Errorf("%s applied %s at entry %d, not %d", name, token, row.Created.Index, w.index)
		default:
			w.index = row.Created.Index
		}
	}
}

// checkEntries requires that a log has only committed entries at applied indexes, because a leader
// sends those as committed.
func (h *simHistory) checkEntries(name string, logs *LogStore, from, to uint64) {
	for index := from; index <= to; index++ {
		var l raft.Log
		switch err := logs.GetLog(index, &l); {
		case errors.Is(err, raft.ErrLogNotFound): // a snapshot has replaced it
		case err != nil:
			h.t.Errorf("%s: %v", name, err)
		case h.entries[index] == nil:
			h.entries[index] = l.Extensions
		case !bytes.Equal(h.entries[index], l.Extensions):
			h.t.Errorf("%s has a different entry at applied index %d", name, index)
			return
		}
	}
}
