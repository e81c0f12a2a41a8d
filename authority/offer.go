package authority

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Offered says which keys each node's key store can make, as far as this node knows.
type Offered map[lifecycle.NodeID][]lifecycle.Offer

// Offers returns which keys the key store of a node can make, nil if unknown.
func (s *Service) Offers(id lifecycle.NodeID) []lifecycle.Offer { return s.offered()[id] }

// checkKeyStores refuses key pairs that none of the nodes can make. If some nodes can, it
// returns warnings that name the others.
func (s *Service) checkKeyStores(v *state.View, k *command.CreateKey) (warnings []string, err error) {
	if k.Alg.IsMLDSA() && k.Name != "" { // a new key; an existing one must still rotate
		if err := s.requireAlgorithm(v, k); err != nil {
			return nil, err
		}
	}
	for _, check := range []func(*state.View, *command.CreateKey) (string, error){s.checkAlgorithm, checkProtection, checkCopyable, checkSharedMLDSA, checkPublication} {
		w, err := check(v, k)
		if err != nil {
			return nil, err
		}
		if w != "" {
			warnings = append(warnings, w)
		}
	}
	return warnings, nil
}

// requireAlgorithm is checkAlgorithm without tolerance: every node that has reported must offer it.
func (s *Service) requireAlgorithm(v *state.View, k *command.CreateKey) error {
	var unable []string
	offered := s.offered()
	for _, in := range k.Instances {
		offers, n := offered[in.Node], v.Node(in.Node)
		if offers != nil && n != nil && !slices.ContainsFunc(offers, func(o lifecycle.Offer) bool { return o.Covers(k.Alg, k.Bits) }) {
			unable = append(unable, n.Name)
		}
	}
	if len(unable) == 0 {
		return nil
	}
	slices.Sort(unable)
	return Refuse(state.Unsupported, "choose another --alg, or see what the node supports with chancery keystore check",
		"the key store of %s cannot generate such %s keys", strings.Join(unable, ", "), k.Alg)
}

// checkAlgorithm compares the algorithm with what the nodes have reported. It refuses
// nothing until a majority of the nodes that are to hold the key has reported.
func (s *Service) checkAlgorithm(v *state.View, k *command.CreateKey) (warning string, err error) {
	offered, heard := s.offered(), 0
	var unable, all []string
	for _, in := range k.Instances {
		offers, n := offered[in.Node], v.Node(in.Node)
		if offers == nil || n == nil {
			continue
		}
		heard++
		for _, o := range offers {
			if text := o.String(); !slices.Contains(all, text) {
				all = append(all, text)
			}
		}
		if !slices.ContainsFunc(offers, func(o lifecycle.Offer) bool { return o.Covers(k.Alg, k.Bits) }) {
			unable = append(unable, n.Name)
		}
	}
	slices.Sort(unable)
	kind := k.Alg.Describe(k.Bits)
	switch {
	case len(unable) == 0:
		return "", nil
	case len(unable) < heard || 2*heard <= len(k.Instances):
		return fmt.Sprintf("%s will not sign with it: the key store there cannot make %s keys", strings.Join(unable, ", "), kind), nil
	}
	who := "no key store of this cluster can"
	if len(k.Instances) == 1 {
		who = "the key store of " + unable[0] + " cannot"
	}
	return "", Refuse(state.Unsupported, "choose another --alg or --bits", "%s make %s keys; offered: %s", who, kind, strings.Join(all, ", "))
}

// checkProtection compares the protection that the policy requires with the types of the
// key stores. A key store made of files cannot prove any. A PKCS#11 token shows its
// protection only when it has made a key pair.
func checkProtection(v *state.View, k *command.CreateKey) (warning string, err error) {
	var unable []string
	for _, in := range k.Instances {
		if n := v.Node(in.Node); n != nil && n.Driver == lifecycle.DriverSoft {
			unable = append(unable, n.Name)
		}
	}
	if len(unable) == 0 || len(k.Policy.Require) == 0 {
		return "", nil
	}
	if err := k.Policy.CheckRequire(); err != nil {
		return "", Refuse(state.Invalid, "", "%v", err)
	}
	slices.Sort(unable)
	names, demand := strings.Join(unable, ", "), strings.Join(k.Policy.Require, " and ")
	if len(unable) == len(k.Instances) {
		return "", Refuse(state.Unsupported, "leave require out of the policy, or give the nodes PKCS#11 tokens",
			"the policy demands key pairs that are %s, and no node can show that: the key store of %s is made of files", demand, names)
	}
	return fmt.Sprintf("%s will not sign with it: the policy demands key pairs that are %s, and the key store there is made of files", names, demand), nil
}

// checkProtectionChange checks a policy that changes the required protection: whether any
// node can make the next key pairs, and which current key pairs do not have the protection.
func (s *Service) checkProtectionChange(v *state.View, k *lifecycle.Key, policy lifecycle.Policy) (warnings []string, err error) {
	next := &command.CreateKey{Policy: policy}
	for _, n := range v.Nodes() {
		if n.Signs() && k.PlacedOn(n.ID) {
			next.Instances = append(next.Instances, command.Intent{Node: n.ID})
		}
	}
	warning, err := checkProtection(v, next)
	if err != nil {
		return nil, err
	}
	if warning != "" {
		warnings = append(warnings, warning)
	}
	var old []string // names of nodes
	for _, i := range v.Instances(k.ID, k.Active) {
		if n := v.Node(i.Node); n != nil && i.Condition == lifecycle.Ready && len(policy.Unproven(i.Driver, i.Attributes)) > 0 {
			old = append(old, n.Name)
		}
	}
	if slices.Sort(old); len(old) > 0 {
		warnings = append(warnings, fmt.Sprintf("version %d goes on signing on %s with key pairs that do not show what the policy demands: chancery key rotate %s", k.Active, strings.Join(old, ", "), k.ID))
	}
	return warnings, nil
}
