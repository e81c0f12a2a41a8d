package state

import (
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ClockWindow is how far Clock may run past the last signed time under signed_changes=required.
// Without this limit, a compromised leader could step Clock years ahead. That would prune revocations
// of valid certificates, and make every honest request id too old, even after its removal.
const ClockWindow = 2 * lifecycle.Hour

// ClockLimit returns the time at which Clock stops until the voters sign an AdvanceClock, or 0 if
// there is no limit.
func (v *View) ClockLimit() lifecycle.Instant { return v.root.Meta.ClockLimit }

// limitClock returns the time that an ordinary entry may set. The entry is not rejected, so that a
// late AdvanceClock delays no revocation.
func (m *Machine) limitClock(x *tx, cmd *command.Command) lifecycle.Instant {
	if c, ok := cmd.Body.(*command.BeginEpoch); m.meta.ClockLimit == 0 || ok && (x.preview || x.checkEpochSignature(c).OK()) {
		return cmd.Header.At
	}
	return min(cmd.Header.At, m.meta.ClockLimit)
}

// updateClockLimit follows an accepted entry.
func (m *Machine) updateClockLimit(x *tx, body command.Body) {
	advance, signedByVoters := body.(*command.AdvanceClock)
	switch {
	case !x.requiresSignatures():
		m.meta.ClockLimit = 0
	case m.meta.ClockLimit == 0 || body.Kind() == command.KindBeginEpoch:
		m.meta.ClockLimit = x.clock.Add(ClockWindow)
	case signedByVoters:
		signed, _ := x.median(advance) // not Clock, which a replay of old readings would ratchet up
		m.meta.ClockLimit = max(m.meta.ClockLimit, signed.Add(ClockWindow))
	}
}
