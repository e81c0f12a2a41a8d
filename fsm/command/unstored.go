package command

import (
	"cmp"
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ReserveUnstored allows a CA key to sign unstored certificates that expire by Until. It keeps
// the key and its CRL in service for that long. It has no request id and may be repeated.
type ReserveUnstored struct {
	Node  lifecycle.NodeID  `cbor:"1,keyasint"`
	KID   string            `cbor:"2,keyasint"` // of the node's instance
	Until lifecycle.Instant `cbor:"3,keyasint"`
}

func (*ReserveUnstored) Kind() Kind { return KindReserveUnstored }

func (c *ReserveUnstored) Check() error {
	if c.Until <= 0 || c.Until > MaxInstant {
		return fmt.Errorf("until must be a valid timestamp, got %d", int64(c.Until))
	}
	return cmp.Or(lifecycle.CheckNodeID(c.Node), checkKID(c.KID))
}
