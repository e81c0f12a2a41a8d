package verifier

import (
	"cmp"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Presence is how a machine appears in the report on a revocation.
type Presence uint8

const (
	Present Presence = iota // in its own state
	Omitted                 // it is gone, and the revocation does not concern it
	Retired                 // excused, and counted as one of the expected machines
	Deleted                 // excused but not counted, or a fleet that lost its token would be excused as a whole
)

// PresenceOf decides how a machine in a state appears for something that was revoked at revokedAt.
func PresenceOf(c *lifecycle.Consumer, row *lifecycle.Confirmation, state lifecycle.VerifierState, revokedAt, now lifecycle.Instant) Presence {
	retiredAt := cmp.Or(row.RetiredAt, c.RetiredAt)
	retired := retiredAt != 0
	deleted := c.Ephemeral && now >= row.ExpiresAt
	dropped := state.AtLeast(lifecycle.VerifierLoaded)
	switch {
	case retired && retiredAt < revokedAt:
		return Omitted
	case deleted && (dropped || row.ExpiresAt < revokedAt):
		return Omitted
	case dropped:
		return Present
	case retired:
		return Retired
	case deleted:
		return Deleted
	}
	return Present
}
