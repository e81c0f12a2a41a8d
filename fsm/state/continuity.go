package state

import (
	"bytes"
	"errors"
	"fmt"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ErrDiscontinuous means that a state cannot belong to the history of this node's state.
var ErrDiscontinuous = errors.New("the snapshot contradicts this node's history")

// Continuity checks, row by row, that another state keeps what is final in this node's state: the
// events of the lifecycle log, and every revocation that no command can undo.
//
// It does not verify the other state's hashes, and cannot tell whether its newer rows came from
// committed entries.
type Continuity struct {
	through uint64 // the other state must reflect every entry up to this index
	rules   []finalRow
	byRow   map[rowID]int // position in rules

	logSize  uint64 // number of events that both states must share
	longAway bool   // the other state may have archived events that this node never saw
}

// finalRow is a constraint on one row of the other state.
type finalRow struct {
	id       rowID
	holds    func(row []byte) bool
	required bool // the row must exist, and has not been seen yet
}

// NewContinuity returns the check for a state at position other, whose clock is at clock. Only a
// new epoch may fork the lifecycle log; the caller must verify that an admin started it.
func NewContinuity(v *View, other Position, clock lifecycle.Instant) (*Continuity, error) {
	mine := v.Position()
	c := &Continuity{through: other.Index, byRow: map[rowID]int{}}
	c.longAway = clock > v.Clock().Add(EventGrace/2)
	if other.Epoch != mine.Epoch {
		c.through = mine.Index // indexes of different epochs are not comparable
	} else if err := errors.Join(c.keepLog(v, other), c.keepArchives(v)); err != nil {
		return nil, err
	}
	if other.Epoch == mine.Epoch {
		c.keepTestIdentities(v)
	}
	c.keepKeys(v)
	c.keepParentCRLs(v)
	c.keepCredentials(v, clock)
	err := v.cold(func(r Reader) error {
		if c.through >= mine.Index { // these rows do not record when they were written
			c.keepMarks(r)
		}
		return errors.Join(c.keepCertificates(r, clock), c.keepUntracked(r))
	})
	if err != nil {
		return nil, fmt.Errorf("read this node's revocations: %w", err)
	}
	return c, nil
}

// Row checks one row of the other state.
func (c *Continuity) Row(t Table, key string, row []byte) error {
	if base, ok, _ := ParseLogBase(t, key, row); ok && c.logSize > 0 { // a malformed row waives nothing
		return c.archivedLog(base)
	}
	i, ok := c.byRow[rowID{t, key}]
	if !ok {
		return nil
	}
	if !c.rules[i].holds(row) {
		return c.rules[i].violation()
	}
	c.rules[i].required = false
	return nil
}

// Finish checks that no required row was missing.
func (c *Continuity) Finish() error {
	for i := range c.rules {
		if c.rules[i].required {
			return c.rules[i].violation()
		}
	}
	return nil
}

var errForkedLog = fmt.Errorf("%w: its lifecycle log does not extend this node's", ErrDiscontinuous)

func (f *finalRow) violation() error {
	if f.id.table == TableLogHashes {
		return errForkedLog
	}
	if f.id.table == TableArchives {
		return fmt.Errorf("%w: it changes or omits a sealed archive file", ErrDiscontinuous)
	}
	return fmt.Errorf("%w: it undoes the revocation in row %s/%q", ErrDiscontinuous, f.id.table, f.id.key)
}

// add adds a constraint from a row that was written at index rev.
func (c *Continuity) add(rev uint64, rule finalRow) {
	if rev <= c.through {
		c.byRow[rule.id] = len(c.rules)
		c.rules = append(c.rules, rule)
	}
}

// onDecoded adapts a predicate on a row to its encoding.
func onDecoded[T any](holds func(*T) bool) func([]byte) bool {
	return func(b []byte) bool {
		row := new(T)
		return command.Unmarshal(b, row) == nil && holds(row)
	}
}

func equalTo(want []byte) func([]byte) bool {
	want = bytes.Clone(want)
	return func(b []byte) bool { return bytes.Equal(b, want) }
}

// keepLog requires the hashes of the subtrees that cover the events common to both states.
func (c *Continuity) keepLog(v *View, other Position) error {
	size := v.Position().LogSize
	if other.Index < v.Position().Index {
		var err error
		if size, err = v.LeafAfter(other.Index); err != nil {
			return err
		}
	}
	if other.LogSize < size {
		return errForkedLog
	}
	c.logSize = size
	_, err := tlog.TreeHash(int64(size), tlog.HashReaderFunc(func(indexes []int64) ([]tlog.Hash, error) {
		hashes, err := v.Hashes().ReadHashes(indexes)
		for i := range hashes {
			c.add(0, finalRow{id: rowID{TableLogHashes, number(uint64(indexes[i]))}, holds: equalTo(hashes[i][:]), required: true})
		}
		return hashes, err
	}))
	return err
}

// retired reports whether a version can never sign again.
func retired(v *lifecycle.Version) bool {
	return v.State.Terminal() || v.State == lifecycle.Deactivated || v.State == lifecycle.Suspended && v.SuspendedFrom == lifecycle.Deactivated
}

func permanent(r *lifecycle.CertRevocation) bool {
	return r != nil && r.Reason != lifecycle.CertificateHold
}

func (c *Continuity) keepKeys(v *View) {
	for _, old := range list[lifecycle.Version](v.hot, TableVersions, "") {
		if retired(old) {
			c.add(old.Rev, finalRow{id: rowID{TableVersions, versionKey(old.Key, old.Number)}, required: true, holds: onDecoded(func(now *lifecycle.Version) bool {
				return retired(now) && (now.State == old.State || !old.State.Terminal()) && (now.Distrusted || !old.Distrusted)
			})})
		}
	}
	for _, old := range list[lifecycle.Instance](v.hot, TableInstances, "") {
		if old.Revocation != nil {
			// A stopped copy can be shared again, and its row then moves if a node adopts it.
			stopped := v.isSharedVersion(old.Key, old.Version) && old.Condition == lifecycle.Lost
			mayMove := stopped || old.IsRetained()
			c.add(old.Rev, finalRow{id: rowID{TableInstances, instanceKey(old.Key, old.Version, old.Node)}, required: !mayMove, holds: onDecoded(func(now *lifecycle.Instance) bool {
				if stopped && now.Rev > old.Rev && now.IntentAt >= old.Revocation.At {
					return true // an admin has shared the key with the node again
				}
				return now.Revocation != nil && (now.Condition == old.Condition || now.Condition == lifecycle.InstanceBad || now.Condition == lifecycle.Erased)
			})})
		}
	}
	for _, old := range list[lifecycle.CACert](v.hot, TableCACerts, "") {
		if permanent(old.Revocation) { // not required: the row moves when a node adopts the key pair
			c.add(old.Rev, finalRow{id: rowID{TableCACerts, instanceKey(old.Issuer, old.Version, old.Node)},
				holds: onDecoded(func(now *lifecycle.CACert) bool { return permanent(now.Revocation) })})
		}
	}
}

func (c *Continuity) keepCredentials(v *View, clock lifecycle.Instant) {
	for _, old := range list[lifecycle.Principal](v.hot, TablePrincipals, "") {
		if old.RevokedAt != 0 {
			c.add(old.Rev, finalRow{id: rowID{TablePrincipals, old.Name}, required: true,
				holds: onDecoded(func(now *lifecycle.Principal) bool { return now.RevokedAt != 0 })})
		}
	}
	for _, old := range list[lifecycle.RevokedSource](v.hot, TableRevokedSources, "") {
		c.add(old.Rev, finalRow{id: rowID{TableRevokedSources, string(old.Source)}, required: true,
			holds: onDecoded(func(now *lifecycle.RevokedSource) bool {
				if old.At == 0 {
					return true
				}
				retainsDetail := sameEncoding(mergeDetails(old.Reported, now.Reported), now.Reported)
				retainsFirst := old.FirstAt == 0 || now.FirstAt == old.FirstAt
				return now.At >= old.At && now.Enforced == old.Enforced && retainsDetail && retainsFirst
			})})
	}
	for _, old := range list[lifecycle.Token](v.hot, TableTokens, "") {
		if old.RevokedAt != 0 {
			c.add(old.Rev, finalRow{id: rowID{TableTokens, old.ID}, required: !mayBeCollected(old, clock),
				holds: onDecoded(func(now *lifecycle.Token) bool { return now.RevokedAt != 0 })})
		}
	}
}

// keepCertificates requires that certificates stay revoked, and on their CRL until they expire.
func (c *Continuity) keepCertificates(r Reader, clock lifecycle.Instant) (err error) {
	revoked := onDecoded(func(now *lifecycle.Certificate) bool {
		return now.State == lifecycle.CertRevoked && permanent(now.Revocation)
	})
	r.Ascend(TableRevoked, "", func(key string, _ []byte) bool {
		serial := serialKey(serialAt(key))
		var old lifecycle.Certificate
		if err = command.Unmarshal(r.Get(TableCertificates, serial), &old); err != nil {
			return false
		}
		if permanent(old.Revocation) {
			c.add(old.Rev, finalRow{id: rowID{TableCertificates, serial}, required: !mayLeaveState(&old, clock) || lifecycle.SignsForLater(r.Get(TableCertDERs, serial)), holds: revoked})
			c.add(old.Rev, finalRow{id: rowID{TableRevoked, key}, required: clock <= old.NotAfter, holds: func(row []byte) bool {
				return bytes.Contains(row, bytes.TrimLeft([]byte(serial), "\x00"))
			}})
		}
		return true
	})
	return err
}

// keepMarks requires the marks of compromised public keys, and of versions that a recovery lost.
func (c *Continuity) keepMarks(r Reader) {
	compromised := func(row []byte) bool { return len(row) > 0 && row[0] == keyCompromised }
	r.Ascend(TableCertKeys, "", func(key string, row []byte) bool {
		if compromised(row) {
			c.add(0, finalRow{id: rowID{TableCertKeys, key}, required: true, holds: compromised})
		}
		return true
	})
	r.Ascend(TableLostVersions, "", func(key string, _ []byte) bool {
		c.add(0, finalRow{id: rowID{TableLostVersions, key}, required: true, holds: func([]byte) bool { return true }})
		return true
	})
}
