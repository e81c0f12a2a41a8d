package state

import (
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Verifiers order CRLs, KRLs and SPIFFE bundles by a number. A recovery loses an unknown part
// of the history, which may contain other recoveries of the same or an older backup. Only the
// wall clock is known to have advanced, so the numbers continue from the time of the recovery,
// in a unit that passes faster than they grow.

const (
	// recoveryCRLGap is the least that CRL numbers skip, and all they skip before format 5.
	recoveryCRLGap = 1000
	// maxEntriesPerMilli exceeds the rate of any Raft log, and keeps a Sequence below 2^53 for JSON.
	maxEntriesPerMilli = 1000
)

func recoveryMillis(r *lifecycle.Recovery) uint64 { return uint64(max(r.Began.At, r.WallTime)) }

// Sequence converts the index of a log entry to a number that also increases across recoveries.
func (r rows) Sequence(index uint64) uint64 {
	c, number := r.Cluster(), index
	if c.Recovery != nil {
		number = lifecycle.SequenceFloor{Index: c.Recovery.Began.Index, Number: recoveryMillis(c.Recovery) * maxEntriesPerMilli}.At(index)
	}
	if c.SequenceFloor != nil {
		number = max(number, c.SequenceFloor.At(index))
	}
	return number
}

func (r rows) nextCRLNumber(kid string, last *lifecycle.CRLState) uint64 {
	c, next := r.Cluster(), last.Number+1
	if c.Recovery != nil && last.Number > 0 && last.Rev < c.Recovery.Began.Index {
		next = last.Number + recoveryCRLGap
	}
	return max(next, r.minCRLNumber(kid))
}

// minCRLNumber returns the lowest number that no lost CRL of a CA key can have.
func (r rows) minCRLNumber(kid string) uint64 {
	c := r.Cluster()
	if c.Format < command.Format5 {
		return 0
	}
	var lost uint64
	if t := get[lifecycle.CertTally](r.hot, TableTallies, kid); t != nil {
		lost = t.LostCRLNumber
	}
	if c.Recovery == nil { // a rolled-back disk has lost entries, and another node knew their numbers
		return lost + 1
	}
	return max(lost+1, r.crlOffset(kid)+recoveryMillis(c.Recovery))
}

// crlOffset returns by how much the CRL numbers of a CA key may be ahead of the clock.
func (r rows) crlOffset(kid string) (offset uint64) {
	if t := get[lifecycle.CertTally](r.hot, TableTallies, kid); t != nil {
		offset = t.CRLOffset
	}
	if v := r.VersionByKID(kid); v != nil {
		if is := r.Issuer(v.Key); is != nil && is.IsImported(v.Number) && is.Imported.CRL != nil {
			offset = max(offset, is.Imported.CRL.Number)
		}
	}
	return offset
}

// CRLPredatesRecovery reports whether the last recovery may have lost a successor of a CRL.
func (v *View) CRLPredatesRecovery(kid string, shard, number uint64) bool {
	c, row := v.Cluster(), v.CRLState(kid, shard)
	return c.Recovery != nil && (row == nil || row.Rev < c.Recovery.Began.Index || number < v.minCRLNumber(kid))
}

// CRLNumbersAfter returns the highest number of each CA key that has allocated a CRL after an entry.
func (v *View) CRLNumbersAfter(index uint64) (numbers []command.LostCRL) {
	for _, row := range list[lifecycle.CRLState](v.hot, TableCRLs, "") { // ordered by kid
		switch last := len(numbers) - 1; {
		case row.Rev <= index:
		case last >= 0 && numbers[last].KID == row.KID:
			numbers[last].Number = max(numbers[last].Number, row.Number)
		default:
			numbers = append(numbers, command.LostCRL{KID: row.KID, Number: row.Number})
		}
	}
	return numbers
}

// recordLostSequences stores the time of a recovery and the numbers in its evidence. A kid
// need not be known, because its key may be imported again.
func (x *tx) recordLostSequences(c *command.RecordLostVersions) Outcome {
	row := *x.Cluster()
	if (c.At != 0 || c.Sequence != 0 || len(c.CRLs) > 0) && row.Format < command.Format5 {
		return refuse(FormatTooLow, "", "recording lost CRL numbers requires format %d", command.Format5)
	}
	if row.Recovery != nil && c.At > row.Recovery.WallTime {
		recovery := *row.Recovery
		recovery.WallTime, row.Recovery = c.At, &recovery
		put(x, TableCluster, clusterKey, &row)
	}
	if c.Sequence != 0 && c.Sequence >= x.Sequence(0) {
		row.SequenceFloor = &lifecycle.SequenceFloor{Index: x.index, Number: max(c.Sequence+1, x.Sequence(x.index))}
		put(x, TableCluster, clusterKey, &row)
	}
	now := uint64(x.clock)
	if row.Recovery != nil {
		now = max(now, recoveryMillis(row.Recovery))
	}
	for _, lost := range c.CRLs {
		t := x.tally(lost.KID)
		t.CRLOffset, t.LostCRLNumber = max(t.CRLOffset, lost.Imported), max(t.LostCRLNumber, lost.Number, lost.Imported)
		// Raise the offset only if an import left no evidence or a clock was wrong. Restoring an
		// older backup would forget it.
		if lost.Number >= max(t.CRLOffset, x.crlOffset(lost.KID))+now {
			t.CRLOffset = lost.Number
		}
	}
	x.putTallies()
	return Outcome{}
}
