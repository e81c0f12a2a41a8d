package public

import (
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// checkSetConfirmed fails if a recovery holds any key of a set. Omitting that key instead would
// tell verifiers to stop trusting it.
func checkSetConfirmed(v *state.View, set *publish.TrustSet) error {
	if !v.AwaitsConfirmation() {
		return nil
	}
	var keys []lifecycle.KeyID
	if set.Key != "" {
		keys = append(keys, set.Key)
	}
	for _, i := range set.Instances {
		keys = append(keys, i.Key)
	}
	return transport.CheckConfirmed(v, keys...)
}

func checkRootsConfirmed(v *state.View) error {
	var roots []lifecycle.KeyID
	for _, is := range v.Issuers() {
		if is.Kind == lifecycle.RootIssuer {
			roots = append(roots, is.Name)
		}
	}
	return transport.CheckConfirmed(v, roots...)
}

// checkCRLCurrent fails for a CRL from before a recovery, because verifiers may have a later one.
// If no node can replace it, it is served once the recovery is confirmed.
func checkCRLCurrent(v *state.View, ca *lifecycle.CACert, stored *crl.Published) error {
	if err := transport.CheckConfirmed(v, ca.Issuer); err != nil || stored == nil {
		return err
	}
	if v.CRLPredatesRecovery(ca.KID, stored.Shard, stored.Number) && instant(stored.ThisUpdate) <= v.Cluster().Recovery.Began.At && len(v.CASigners(ca)) > 0 {
		return wire.Errorf(wire.IsStale, "the first CRL of %s after the recovery has not reached this node yet", ca.Issuer).WithHint("retry, or run chancery status")
	}
	return nil
}

// withheldError converts an error of crl.RollbackGate to a 503 response.
func withheldError(err error) error {
	return wire.Errorf(wire.IsStale, "%v", err).WithHint("try another node, or run chancery status")
}
