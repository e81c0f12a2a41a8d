package state_test

import (
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestLeaderCannotRunTheClockAhead(t *testing.T) {
	l, _ := ledgertest.NewSigned(t, "n1", "n2", "n3")
	f := &fixture{TB: t, l: l}
	l.Clock().Advance(time.Hour)
	signed := l.ClockAdvance(t)
	for range 10 {
		f.propose(signed)
		for _, body := range []command.Body{&command.MarkCheckpoint{}, &command.BeginEpoch{Epoch: 2, Incarnation: "0123456789abcdef"}} {
			step := l.Command(body)
			step.Header.At = l.View().Clock().Add(state.MaxClockStep)
			f.propose(step)
		}
	}
	if got, want := l.View().Clock(), l.Clock().At().Add(state.ClockWindow); got != want {
		t.Errorf("the clock is at %s, want %s", got, want)
	}
	f.signed(withCertificate("ops", lifecycle.Auditor, "*"))
}

func TestStoppedClockRejectsNothing(t *testing.T) {
	l, _ := ledgertest.NewSigned(t, "n1", "n2", "n3")
	f, limit := &fixture{TB: t, l: l}, l.View().ClockLimit()
	l.Clock().Advance(10 * time.Hour)
	f.signed(withCertificate("ops", lifecycle.Auditor, "*"))
	if got := l.View().Clock(); got != limit {
		t.Errorf("the clock is at %s, want %s", got, limit)
	}
	if o := f.propose(l.ClockAdvance(t)); !o.OK() || l.View().Clock() != l.Clock().At() {
		t.Errorf("after the voters signed the time: %v, and the clock is at %s", o.Err(), l.View().Clock())
	}
}
