package authority

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// newKey is what the custody of a new key depends on.
type newKey struct {
	KeySpec
	purpose lifecycle.Purpose
	isRoot  bool
}

// defaultCustody decides the custody of a key whose request specifies none. obstacle is set if the key
// would be shared, but the key stores cannot do that.
func (s *Service) defaultCustody(v *state.View, req Request, k newKey, policy lifecycle.Policy) (custody lifecycle.Custody, obstacle string) {
	unshared := lifecycle.Distributed
	if k.isRoot {
		unshared = lifecycle.Singleton
	}
	forbidsSharing := len(policy.Require) > 0
	switch {
	case !k.purpose.IsPinned(lifecycle.KeyID(k.Issuer)), forbidsSharing, k.Node != "":
		return unshared, ""
	case v.Cluster().EscrowKey() == nil, !req.leavesCustodyToCluster():
		return unshared, ""
	}
	if obstacle := s.sharingObstacle(v, cmp.Or(lifecycle.Algorithm(k.Alg), lifecycle.ES256)); obstacle != "" {
		return unshared, obstacle
	}
	return lifecycle.Shared, ""
}

// leavesCustodyToCluster is false for a client that has its own default custody. Such a client signs that
// default, and omits the custody even if its user has chosen one.
func (r Request) leavesCustodyToCluster() bool {
	return r.ClientFormat >= command.Format10 || (r.ClientFormat == 0 && !r.GoClientWithoutFormat)
}

// sharingObstacle adds to state.View.SharingObstacle the algorithms that the nodes have reported.
func (s *Service) sharingObstacle(v *state.View, alg lifecycle.Algorithm) string {
	offered := s.offered()
	for _, n := range v.Nodes() {
		offers := offered[n.ID]
		if n.Signs() && offers != nil && !slices.ContainsFunc(offers, func(o lifecycle.Offer) bool { return o.Alg == alg }) {
			return fmt.Sprintf("the key store of %s does not support %s keys", n.Name, alg)
		}
	}
	return v.SharingObstacle(alg)
}

// SharedByDefault returns the algorithms with which a new key that verifiers pin is shared by default.
func (s *Service) SharedByDefault(v *state.View) (algorithms []lifecycle.Algorithm) {
	for _, alg := range lifecycle.Algorithms {
		k := newKey{KeySpec: KeySpec{Alg: string(alg)}, purpose: lifecycle.ForArtifact}
		if custody, _ := s.defaultCustody(v, Request{}, k, lifecycle.Policy{}); custody == lifecycle.Shared {
			algorithms = append(algorithms, alg)
		}
	}
	return algorithms
}

// unsharedWarnings tells the caller why a key has not got the default custody. obstacle may be "".
func unsharedWarnings(c *command.CreateKey, obstacle string) []string {
	if obstacle == "" {
		return nil
	}
	return []string{fmt.Sprintf("%s has %s custody and no escrow copy, so a restore cannot bring it back: %s", c.Name, c.Custody, obstacle)}
}

// firstSigner returns the name of the node that holds a singleton root by default, or "" if no signer is
// available.
func (s *Service) firstSigner(ctx context.Context, v *state.View) string {
	var unavailable []lifecycle.NodeID
	if s.unavailable != nil {
		unavailable = s.unavailable(ctx)
	}
	first := ""
	for _, n := range v.Nodes() {
		if n.Signs() && !slices.Contains(unavailable, n.ID) && (first == "" || n.Name < first) {
			first = n.Name
		}
	}
	return first
}
