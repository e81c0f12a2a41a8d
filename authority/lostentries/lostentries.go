// Package lostentries reads the withdrawals from a node whose applied entries the cluster has lost,
// and plans how the leader reapplies them. That node's state does not change while it is read,
// because the node has stopped replicating.
package lostentries

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	pageBytes    = 64 << 10 // a page ends before the record that exceeds this size
	maxLostBytes = 256 << 20
)

// Request selects one part of a node's history.
type Request struct {
	TreeSize  uint64  `json:"tree_size,omitempty"`  // the hash of this many events
	Records   *Cursor `json:"records,omitempty"`    // a page of withdrawals
	CRLsAfter *uint64 `json:"crls_after,omitempty"` // the CRL numbers allocated after this entry, and Sequence
}

// Cursor is a position among the withdrawals: Skip records into the entries that follow After.
type Cursor struct {
	After uint64 `json:"after"`
	Skip  int    `json:"skip"`
}

// Response has the part that was requested.
type Response struct {
	Conflict bool              `json:"conflict"`          // false if the node follows the leader, and then nothing else is set
	TreeHash tlog.Hash         `json:"tree_hash"`         // zero if the node has fewer events
	Records  [][]byte          `json:"records,omitempty"` // CBOR
	Next     *Cursor           `json:"next,omitempty"`
	CRLs     []command.LostCRL `json:"crls,omitempty"`
	Sequence uint64            `json:"sequence,omitempty"`
}

// Source sends a request to the node.
type Source func(context.Context, Request) (Response, error)

// Serve responds from the state of a node that has a conflict with the leader.
func Serve(v *state.View, req Request) (resp Response, err error) {
	resp.Conflict = true
	switch {
	case req.Records != nil:
		resp.Records, resp.Next, err = page(v, *req.Records)
	case req.CRLsAfter != nil:
		resp.CRLs, resp.Sequence = v.CRLNumbersAfter(*req.CRLsAfter), v.Sequence(v.Position().Index)
	case req.TreeSize <= v.Position().LogSize:
		resp.TreeHash, err = tlog.TreeHash(int64(req.TreeSize), v.Hashes())
	}
	return resp, err
}

func page(v *state.View, from Cursor) (records [][]byte, next *Cursor, err error) {
	at, size := Cursor{After: from.After}, 0
	err = v.Withdrawals(from.After, func(index uint64, w *lifecycle.Withdrawal) bool {
		if at.After != index-1 {
			at = Cursor{After: index - 1}
		}
		if at.After != from.After || at.Skip >= from.Skip {
			b := command.Marshal(w)
			if size += len(b); size > pageBytes && len(records) > 0 {
				next = &at
				return false
			}
			records = append(records, b)
		}
		at.Skip++
		return true
	})
	return records, next, err
}

// History is what a node has applied since its log and the cluster's diverged.
type History struct {
	Records  []*lifecycle.Withdrawal
	CRLs     []command.LostCRL
	Sequence uint64 // the highest version that a KRL may have had
}

// ErrNoConflict means that the node has not found entries that the leader lacks.
var ErrNoConflict = errors.New("the node reports no lost entries")

func (s Source) get(ctx context.Context, req Request) (Response, error) {
	resp, err := s(ctx, req)
	if err == nil && !resp.Conflict {
		err = ErrNoConflict
	}
	return resp, err
}

// Fetch returns the part of the node's history that v lacks.
func (s Source) Fetch(ctx context.Context, v *state.View) (History, error) {
	after, err := s.lastSharedEntry(ctx, v)
	if err != nil {
		return History{}, err
	}
	resp, err := s.get(ctx, Request{CRLsAfter: &after})
	if err != nil {
		return History{}, err
	}
	h, size := History{CRLs: resp.CRLs, Sequence: resp.Sequence}, 0
	for next := (&Cursor{After: after}); next != nil; next = resp.Next {
		if resp, err = s.get(ctx, Request{Records: next}); err != nil {
			return History{}, err
		}
		if resp.Next != nil && len(resp.Records) == 0 {
			return History{}, errors.New("the node sent an empty page")
		}
		for _, b := range resp.Records {
			if size += len(b); size > maxLostBytes {
				return History{}, fmt.Errorf("the lost withdrawals exceed %d MiB", maxLostBytes>>20)
			}
			w := new(lifecycle.Withdrawal)
			if err := errors.Join(command.Unmarshal(b, w), command.CheckWithdrawal(w)); err != nil {
				return History{}, fmt.Errorf("invalid withdrawal record: %w", err)
			}
			h.Records = append(h.Records, w)
		}
	}
	return h, nil
}

// lastSharedEntry returns the entry of the last event that both logs have. The node does not
// know it if the leader has sent a snapshot instead of entries.
func (s Source) lastSharedEntry(ctx context.Context, v *state.View) (index uint64, err error) {
	shared, err := v.SharedEvents(v.Position().LogSize, func(size uint64) (tlog.Hash, error) {
		resp, err := s.get(ctx, Request{TreeSize: size})
		return resp.TreeHash, err
	})
	if err != nil || shared == 0 {
		return 0, err
	}
	err = v.Leaves(shared-1, func(_ uint64, l *state.Leaf, _ []byte) bool {
		index = l.Index
		return false
	})
	return index, err
}
