package command

import (
	"cmp"
	"errors"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// RegisterTransportKey replaces a node's reusable transport key, and records whether the node's key
// store supports shared keys.
type RegisterTransportKey struct {
	Node     lifecycle.NodeID `cbor:"1,keyasint"`
	ID       lifecycle.CKAID  `cbor:"2,keyasint"`           // zero if SPKI is empty
	SPKI     []byte           `cbor:"3,keyasint,omitempty"` // empty if the key store cannot have such a key
	Obstacle string           `cbor:"4,keyasint,omitempty"` // why the node cannot generate or receive shared keys
}

// Kind implements Body.
func (*RegisterTransportKey) Kind() Kind { return KindRegisterTransportKey }

// Check implements Body.
func (c *RegisterTransportKey) Check() error {
	if (len(c.SPKI) == 0) != (c.ID == lifecycle.CKAID{}) {
		return errors.New("a transport key requires both an ID and a public key")
	}
	return cmp.Or(lifecycle.CheckNodeID(c.Node), size("transport key", len(c.SPKI), 0, MaxSPKIBytes), text("obstacle", c.Obstacle, false))
}
