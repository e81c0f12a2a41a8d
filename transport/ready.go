package transport

import "github.com/chancery-project/chancery/transport/wire"

// Values of the query parameter "for" of /readyz.
const (
	ReadyForFresh = "fresh" // a quorum has recently confirmed the node's state
	ReadyForSign  = "sign"
)

// CheckReadyFor validates that parameter, which may be empty.
func CheckReadyFor(value string) error {
	if value != "" && value != ReadyForFresh && value != ReadyForSign {
		return wire.Errorf(wire.Invalid, "for must be %s, %s or omitted, got %.20q", ReadyForFresh, ReadyForSign, value)
	}
	return nil
}
