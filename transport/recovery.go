package transport

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// CheckConfirmed fails while a recovery holds any of the keys. Their public keys and revocation
// lists may lack a revocation, and an error makes verifiers keep the newer copy that they have.
// A response about no key is held too, because the state may have lost keys.
func CheckConfirmed(v *state.View, keys ...lifecycle.KeyID) error {
	if !v.AwaitsConfirmation() || len(keys) > 0 && !slices.ContainsFunc(keys, v.KeyAwaitsConfirmation) {
		return nil
	}
	return wire.Errorf(wire.RecoveryUnconfirmed, "the cluster was recovered and may lack revocations, so it does not serve public keys or revocation lists yet").
		WithHint("repeat any missing revocations, then run chancery cluster confirm-recovery")
}
