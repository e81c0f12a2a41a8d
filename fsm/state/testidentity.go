package state

import "github.com/chancery-project/chancery/fsm/lifecycle"

// TestIdentity returns the identity for which the cluster may issue test certificates and JWTs to a
// consumer. It returns nil if the consumer has none, or it has ended. It reads only hot rows.
func (r rows) TestIdentity(consumer string) *lifecycle.TestIdentity {
	c := r.Consumer(consumer)
	if c == nil || c.RetiredAt != 0 {
		return nil
	}
	return c.TestIdentity
}
