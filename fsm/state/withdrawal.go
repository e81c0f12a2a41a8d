package state

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TableWithdrawals has a lifecycle.Withdrawal for each loss of trust, by entry index and sequence
// number. It is empty before format 5.
const TableWithdrawals Table = "withdrawals"

// Other keys of TableWithdrawals. They sort after all records.
const (
	lostCertPrefix      = "\xfc" // indexes the rows of lostCAPrefix by certificate; the value is the reason
	lostCAPrefix        = "\xfd" // see keepLostCARevocation
	withdrawalsStartKey = "\xfe" // the entry at which the cluster reached format 5
	reappliedPrefix     = "\xff" // followed by the SHA-256 of a reapplied record's ID
)

func reappliedKey(w *lifecycle.Withdrawal) string {
	sum := sha256.Sum256([]byte(w.ID()))
	return reappliedPrefix + string(sum[:])
}

// shortEntry abbreviates an entry's hex digest. It only has to distinguish entries at one index.
func shortEntry(digest string) string { return digest[:min(len(digest), 16)] }

// recordWithdrawals stores the records of an accepted entry and reports whether there were any.
func (x *tx) recordWithdrawals() bool {
	c := x.Cluster()
	records := x.detectWithdrawals()
	if c.Format < command.Format5 {
		return len(records) > 0
	}
	if w := x.touch(TableCluster, clusterKey); w != nil {
		if old, _ := w.was.(*lifecycle.Cluster); old == nil || old.Format < command.Format5 {
			x.coldPut(TableWithdrawals, withdrawalsStartKey, []byte(number(x.index)))
		}
	}
	for i := range records {
		w := &records[i]
		w.Epoch, w.Index, w.Entry = c.Epoch, x.index, shortEntry(x.hash)
		w.At, w.By = x.now(), cmp.Or(w.By, x.head.Actor)
		w.RevokedAt = cmp.Or(w.RevokedAt, w.At)
	}
	if len(x.reapplied) > 0 { // store the originals, so that the next recovery sees the same records
		targets := make(map[string]bool, len(x.reapplied))
		for i := range x.reapplied {
			targets[x.reapplied[i].Target()] = true
		}
		records = slices.Concat(x.reapplied, slices.DeleteFunc(records, func(w lifecycle.Withdrawal) bool { return targets[w.Target()] }))
	}
	for i := range records {
		x.coldAdd(TableWithdrawals, number(x.index)+number(uint64(i)), command.Marshal(&records[i]))
	}
	return len(records) > 0
}

// LastWithdrawal returns the newest entry that has a withdrawal record, or the entry at which the
// state was loaded if that is newer. It does no I/O.
func (v *View) LastWithdrawal() uint64 { return v.root.lastWithdrawal }

// Withdrawals calls fn for the records of the entries after an index, in log order, until fn
// returns false. index is the entry in this log, which differs from w.Index if w was reapplied.
// fn must not read the View's state file.
func (v *View) Withdrawals(after uint64, fn func(index uint64, w *lifecycle.Withdrawal) bool) error {
	return v.withdrawals(after, func(index uint64, w *lifecycle.Withdrawal) bool {
		if n := v.Node(w.Node); w.Kind == lifecycle.NodeRemoved && w.Reason == "" && n != nil && n.Compromised {
			w.Reason = lifecycle.KeyCompromise // before format 6, only the node's row has this
		}
		return fn(index, w)
	})
}

func (v *View) withdrawals(after uint64, fn func(index uint64, w *lifecycle.Withdrawal) bool) error {
	last := v.Position().Index
	err := v.history(func(h *history) (err error) {
		r, legacyEnd := h.r, last
		if start := r.Get(TableWithdrawals, withdrawalsStartKey); start != nil {
			legacyEnd = min(last, parseNumber(string(start))-1)
		}
		more, legacyErr := v.legacyWithdrawals(h, after, legacyEnd, fn)
		if !more && !errors.Is(legacyErr, ErrArchiveUnavailable) { // a lost file must not hide the later records
			return legacyErr
		}
		r.Ascend(TableWithdrawals, number(after+1), func(key string, row []byte) bool {
			if key >= number(last+1) {
				return false
			}
			w := new(lifecycle.Withdrawal)
			err = command.Unmarshal(row, w)
			return err == nil && fn(parseNumber(key[:8]), w)
		})
		return cmp.Or(err, legacyErr)
	})
	if err != nil {
		return fmt.Errorf("read withdrawals: %w", err)
	}
	return nil
}

// HasWithdrawal reports whether the state has applied w's entry, or has reapplied w in full. The
// index alone would not show that, because histories diverge.
func (v *View) HasWithdrawal(w *lifecycle.Withdrawal) (found bool, err error) {
	err = v.cold(func(r Reader) error {
		found = r.Get(TableWithdrawals, reappliedKey(w)) != nil || w.Index <= v.Position().Index && hasRecordOf(r, w)
		return nil
	})
	if err != nil || found || w.Index == 0 || w.Index > v.Position().Index {
		return found, err
	}
	first, err := v.LeafAfter(w.Index - 1)
	if err == nil {
		err = v.Leaves(first, func(_ uint64, l *Leaf, _ []byte) bool {
			found = l.Index == w.Index && shortEntry(l.Command) == w.Entry
			return false
		})
	}
	if errors.Is(err, ErrArchiveUnavailable) {
		return false, nil // applying a withdrawal twice is safe, and a recovery must not need the archive
	}
	return found, err
}

// hasRecordOf reports whether the state has a record from w's entry. Records are never archived.
func hasRecordOf(r Reader, w *lifecycle.Withdrawal) (found bool) {
	prefix := number(w.Index)
	r.Ascend(TableWithdrawals, prefix, func(key string, row []byte) bool {
		var stored lifecycle.Withdrawal
		if !strings.HasPrefix(key, prefix) || command.Unmarshal(row, &stored) != nil {
			return false
		}
		found = stored.Index == w.Index && stored.Entry == w.Entry
		return !found
	})
	return found
}

// EventFor returns the kind of event that usually reports a kind of withdrawal.
func EventFor(kind lifecycle.WithdrawalKind) string {
	switch kind {
	case lifecycle.VersionSuperseded:
		return EventKeyDeactivated
	case lifecycle.VersionUnpublished:
		return EventKeyWithdrawn
	case lifecycle.AlgorithmChanged:
		return EventKeyPolicyChanged
	case lifecycle.OfflineKeysRemoved:
		return EventClusterSettingsChanged
	case lifecycle.NodeDrained:
		return EventNodeQuarantined
	}
	for _, event := range EventKinds() {
		if eventRegistry[event] == kind {
			return event
		}
	}
	return ""
}
