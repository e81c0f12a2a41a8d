package state_test

import (
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func (p *pki) allocateNextCRL() uint64 {
	v := p.l.View()
	last := v.PreviousCRL(p.kid(corp, 1, 0), 0)
	last.KID = p.kid(corp, 1, 0)
	number := v.NextCRLNumber(&last)
	p.ok(p.crlCommand(number, "next"))
	return number
}

func TestNumbersIncreaseAcrossRestores(t *testing.T) {
	for name, lost := range map[string]command.LostCRL{"no evidence": {}, "import": {Imported: lifecycle.MaxImportedCRLNumber}, "allocation": {Number: 1 << 50}} {
		t.Run(name, func(t *testing.T) {
			lastCRL, lastSequence := max(lost.Imported, lost.Number)+5000, uint64(1<<30)
			// The same backup twice, then one from before the first CRL, then a newer one.
			for i, crlsInBackup := range []int{1, 1, 0, 3} {
				p := newPKI(t)
				start := p.now()
				for range crlsInBackup {
					p.l.Pass(t, time.Hour)
					p.allocateNextCRL()
				}
				lost.KID = p.kid(corp, 1, 0)
				p.ok(&command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677"})
				p.ok(&command.RecordLostVersions{At: start.Add(7*lifecycle.Day + lifecycle.Milliseconds(i)*lifecycle.Second), CRLs: []command.LostCRL{lost}})
				first, sequence := p.allocateNextCRL(), p.l.View().Sequence(1)
				if first <= lastCRL || sequence <= lastSequence {
					t.Fatalf("restore %d: CRL %d follows %d, sequence %d follows %d", i, first, lastCRL, sequence, lastSequence)
				}
				lastCRL = p.allocateNextCRL()
				lastSequence = p.l.View().Sequence(p.l.View().Position().Index)
				if lastCRL != first+1 || lastSequence <= sequence {
					t.Fatalf("after restore %d: CRL %d follows %d, sequence %d follows %d", i, lastCRL, first, lastSequence, sequence)
				}
			}
		})
	}
}

func TestFormat4KeepsFixedCRLGap(t *testing.T) {
	p := newPKIWithFormat(t, command.Format4)
	p.allocateNextCRL()
	p.ok(&command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677"})
	p.no(state.FormatTooLow, &command.RecordLostVersions{At: p.now()})
	p.no(state.FormatTooLow, &command.RecordLostVersions{Sequence: 1})
	if n := p.allocateNextCRL(); n != 1001 {
		t.Errorf("got CRL %d, want 1001", n)
	}
}

// A larger jump would put the numbers ahead of the clock, so the next restore would lower them.
func TestLostCRLsOfSameEpochAreSkippedExactly(t *testing.T) {
	p := newPKI(t)
	p.ok(&command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677"})
	lost := p.allocateNextCRL() + 5
	p.l.Pass(t, time.Minute)
	p.ok(&command.RecordLostVersions{CRLs: []command.LostCRL{{KID: p.kid(corp, 1, 0), Number: lost}}})
	if n := p.allocateNextCRL(); n != lost+1 {
		t.Errorf("got CRL %d, want %d", n, lost+1)
	}
}

func TestSequenceIncreasesAfterLostEntries(t *testing.T) {
	p := newPKI(t)
	newest := func() uint64 { return p.l.View().Sequence(p.l.View().Position().Index) }
	for epoch := uint64(2); epoch < 4; epoch++ {
		// The cluster may be behind the lost history, or may have overtaken it.
		for _, ahead := range []int64{500, -1} {
			p.allocateNextCRL()
			before := newest()
			lost := uint64(int64(before) + ahead)
			p.ok(&command.RecordLostVersions{Sequence: lost})
			lowest := p.l.View().Sequence(0)
			if p.allocateNextCRL(); lowest <= max(before, lost) || newest() <= lowest {
				t.Fatalf("got %d and then %d, after %d and the lost %d", lowest, newest(), before, lost)
			}
		}
		before := newest()
		p.l.Pass(t, time.Minute)
		p.ok(&command.BeginEpoch{Epoch: epoch, Incarnation: "0011223344556677"})
		if got := p.l.View().Sequence(0); got <= before {
			t.Fatalf("got %d after a recovery, want more than %d", got, before)
		}
	}
}
