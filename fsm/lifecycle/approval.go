package lifecycle

import (
	"fmt"
	"slices"
)

// ApprovalVerb is a change for which a rule can require approvals.
type ApprovalVerb string

const (
	ApproveResume     ApprovalVerb = "key.resume"      // end a suspension
	ApproveActivate   ApprovalVerb = "key.activate"    // activate a version before its conditions are met
	ApproveDestroy    ApprovalVerb = "key.destroy"     // schedule the erasure of private keys
	ApprovePolicy     ApprovalVerb = "key.policy"      // widen a policy, or change its approval rules
	ApproveSkip       ApprovalVerb = "key.skip"        // open a gate of a rotation before its conditions are met
	ApprovePrincipals ApprovalVerb = "principal.write" // change who is admin, operator or approver, and their keys
	ApproveCluster    ApprovalVerb = "cluster.write"   // change the cluster's approval rules and who may use break glass
	ApproveUnseal     ApprovalVerb = "node.unseal"     // end a seal, so that the node may sign again
	ApproveWaive      ApprovalVerb = "consumer.waive"  // let a version pass a gate without a required consumer
	ApproveConsumers  ApprovalVerb = "consumer.write"  // require less of a required consumer, retire it, or give it new credentials
	ApproveIssuers    ApprovalVerb = "issuer.write"    // create an issuer below another one, change an issuer's settings, or import a CA certificate
	ApproveProfiles   ApprovalVerb = "profile.write"   // add, widen or remove a profile
	ApproveCustody    ApprovalVerb = "key.custody"     // create, import or adopt a shared key, or change its holders or escrow key
)

// ApprovalVerbs lists every verb that a rule may name.
var ApprovalVerbs = []ApprovalVerb{ApproveResume, ApproveActivate, ApproveDestroy, ApprovePolicy, ApproveSkip,
	ApprovePrincipals, ApproveCluster, ApproveUnseal, ApproveWaive, ApproveConsumers, ApproveIssuers, ApproveProfiles, ApproveCustody}

// onePersonVerbs take trust away. The first person who notices an incident must be able to
// act, so no rule can delay these changes.
var onePersonVerbs = []ApprovalVerb{"key.revoke", "key.suspend", "key.replace", "key.deactivate", "token.revoke", "node.seal", "node.quarantine", "cert.revoke"}

// OfKey reports whether the verb is about one key, whose policy may then have a rule for it.
func (v ApprovalVerb) OfKey() bool { return v == ApproveWaive || len(v) > 4 && v[:4] == "key." }

// ApprovalRule requires Needs of the Approvers to approve a change.
type ApprovalRule struct {
	Verb      ApprovalVerb `cbor:"1,keyasint" json:"verb"`
	Needs     int          `cbor:"2,keyasint" json:"needs"`
	Approvers []string     `cbor:"3,keyasint" json:"approvers"` // names of principals
}

// Limits of approval rules, each with its reason.
const (
	maxNeeds     = 9  // more people would never agree in time
	maxApprovers = 32 // each may have MaxSSHKeys keys, and a proposal stores all of them
)

// Check validates the rule by itself.
func (r ApprovalRule) Check() error {
	if slices.Contains(onePersonVerbs, r.Verb) {
		return fmt.Errorf("%s cannot need approvals: whoever sees an incident must be able to stop it alone", r.Verb)
	}
	if !slices.Contains(ApprovalVerbs, r.Verb) {
		return fmt.Errorf("an approval rule for %q: choose one of %v", string(r.Verb), ApprovalVerbs)
	}
	if r.Needs < 1 || r.Needs > maxNeeds {
		return fmt.Errorf("the approval rule for %s needs %d: allowed are 1 to %d", r.Verb, r.Needs, maxNeeds)
	}
	if len(r.Approvers) > maxApprovers {
		return fmt.Errorf("the approval rule for %s names %d approvers: at most %d are allowed", r.Verb, len(r.Approvers), maxApprovers)
	}
	if r.Needs > len(r.Approvers) {
		return fmt.Errorf("the approval rule for %s needs %d and names %d approvers: it could never be met", r.Verb, r.Needs, len(r.Approvers))
	}
	for i, name := range r.Approvers {
		if err := CheckPrincipalName(name); err != nil {
			return err
		}
		if slices.Contains(r.Approvers[:i], name) {
			return fmt.Errorf("the approval rule for %s names %s twice", r.Verb, name)
		}
	}
	return nil
}

// Names reports whether the principal is one of the rule's approvers.
func (r *ApprovalRule) Names(principal string) bool { return slices.Contains(r.Approvers, principal) }

// Rule returns the rule for a verb, nil if there is none.
func Rule(rules []ApprovalRule, verb ApprovalVerb) *ApprovalRule {
	return find(rules, func(r *ApprovalRule) bool { return r.Verb == verb })
}

// checkRules validates a list of rules with at most one for each verb.
func checkRules(rules []ApprovalRule) error {
	for i, r := range rules {
		if err := r.Check(); err != nil {
			return err
		}
		if Rule(rules[:i], r.Verb) != nil {
			return fmt.Errorf("two approval rules for %s", r.Verb)
		}
	}
	return nil
}

// CheckApprovals validates the cluster's rules. There must be one for cluster.write and one
// for principal.write. Otherwise a single person could remove the rules, or create approvers.
func (s Settings) CheckApprovals() error {
	if err := checkRules(s.Approvals); err != nil {
		return err
	}
	for _, v := range []ApprovalVerb{ApproveCluster, ApprovePrincipals} {
		if len(s.Approvals) > 0 && Rule(s.Approvals, v) == nil {
			return fmt.Errorf("approvals have no rule for %s: without it one person alone could undo the other rules", v)
		}
	}
	if len(s.BreakGlass) > maxApprovers {
		return fmt.Errorf("break_glass names %d principals: at most %d are allowed", len(s.BreakGlass), maxApprovers)
	}
	for i, name := range s.BreakGlass {
		if err := CheckPrincipalName(name); err != nil {
			return err
		}
		if slices.Contains(s.BreakGlass[:i], name) {
			return fmt.Errorf("break_glass names %s twice", name)
		}
	}
	return nil
}

// CheckApprovals validates the rules in the policy, which can only be about this key.
func (p Policy) CheckApprovals() error {
	if err := checkRules(p.Approvals); err != nil {
		return err
	}
	for _, r := range p.Approvals {
		if !r.Verb.OfKey() {
			return fmt.Errorf("a key's policy has no say about %s: chancery cluster set is the place", r.Verb)
		}
	}
	return nil
}

// SameRules reports whether two lists have the same rules in the same order.
func SameRules(a, b []ApprovalRule) bool {
	return slices.EqualFunc(a, b, func(a, b ApprovalRule) bool {
		return a.Verb == b.Verb && a.Needs == b.Needs && slices.Equal(a.Approvers, b.Approvers)
	})
}
