package compose

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// BindingTTL is the default lifetime of an ACME external account binding.
const BindingTTL = lifecycle.Day

// Binding is a request for an ACME external account binding. It is not a command: the node that
// creates the binding verifies the caller's signature, and the log has no entry for it.
type Binding struct {
	Principal string
	Issuer    lifecycle.KeyID
	Uses      int // 0 = one
	ExpiresAt lifecycle.Instant
}

// Statement returns the text that the caller signs. Its first line differs from that of a change,
// so a leader cannot use the signature for a log entry. c.Base.Revision is the generation of the
// ACME secret, and c.Body is ignored.
func (b Binding) Statement(c *command.Change) []byte {
	return fmt.Appendf(nil, "chancery-acme-binding/1\ncluster: %q\nepoch: %d\nactor: %q\nrequest: %q\nsecret-generation: %d\nprincipal: %q\nissuer: %q\nuses: %d\nexpires: %d\n",
		c.Cluster, c.Epoch, c.Actor, c.RequestID, c.Base.Revision, b.Principal, b.Issuer, max(b.Uses, 1), int64(b.ExpiresAt))
}
