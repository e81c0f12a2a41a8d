package transport

import "github.com/chancery-project/chancery/transport/wire"

// Values of the query parameter "for" of /readyz.
const (
	ReadyForFresh   = "fresh" // a quorum has recently confirmed the node's state
	ReadyForSign    = "sign"
	ReadyForTraffic = "traffic" // no other ready node is better able to sign
)

// CheckReadyFor validates that parameter, which may be empty.
func CheckReadyFor(value string) error {
	if value != "" && value != ReadyForFresh && value != ReadyForSign && value != ReadyForTraffic {
		return wire.Errorf(wire.Invalid, "for must be %s, %s, %s or omitted, got %.20q", ReadyForFresh, ReadyForSign, ReadyForTraffic, value)
	}
	return nil
}
