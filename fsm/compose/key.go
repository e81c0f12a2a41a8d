// Package compose completes the commands that callers request: it fills in defaults and merges
// edits into stored values. The leader uses it to plan a change and the SDK to build the statement
// that it signs, so both must get the same result. Changing a result here makes the signatures of
// the last release's clients invalid.
package compose

import (
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// issuerLead is how long the CA certificates and CRLs of an issuer's next version are
// published before it signs. Servers that have them as files load them once a day.
const issuerLead = lifecycle.Day

// KeyPolicy returns the policy of a new key whose owner gives none. Verifiers may have pinned a
// singleton or shared key, so it rotates only on request.
func KeyPolicy(p lifecycle.Purpose, alg lifecycle.Algorithm, custody lifecycle.Custody) lifecycle.Policy {
	policy := lifecycle.DefaultPolicy(p, alg)
	if p == lifecycle.ForCertificate {
		policy.Lead = issuerLead
	}
	if custody == lifecycle.Singleton || custody == lifecycle.Shared {
		policy.RotateEvery = 0
	}
	if custody == lifecycle.Shared {
		policy.DestroyRetired = false
	}
	return policy
}
