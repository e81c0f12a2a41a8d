package transport

import (
	"slices"

	"github.com/chancery-project/chancery/transport/wire"
)

// Values of the query parameter "for" of /readyz.
const (
	ReadyForFresh   = "fresh" // a quorum has recently confirmed the node's state
	ReadyForSign    = "sign"
	ReadyForTraffic = "traffic" // no other ready node is better able to sign
	ReadyForHealthy = "healthy" // the node has a leader, and no slow disk or key store makes its requests fail
)

var readyFor = []string{ReadyForFresh, ReadyForSign, ReadyForTraffic, ReadyForHealthy}

// CheckReadyFor validates that parameter, which may be empty.
func CheckReadyFor(value string) error {
	if value != "" && !slices.Contains(readyFor, value) {
		return wire.Errorf(wire.Invalid, "for must be %s, %s, %s, %s or omitted, got %.20q", ReadyForFresh, ReadyForSign, ReadyForTraffic, ReadyForHealthy, value)
	}
	return nil
}

// CheckReady runs ready once for each distinct value of that parameter, or with "" if there is none.
// why is the first failure, and err reports an invalid value. A nil ready always passes.
func CheckReady(ready func(what string) error, values []string) (why, err error) {
	for _, value := range values {
		if err := CheckReadyFor(value); err != nil {
			return nil, err
		}
	}
	if ready == nil {
		return nil, nil
	}
	if len(values) == 0 {
		return ready(""), nil
	}
	for _, value := range slices.Compact(slices.Sorted(slices.Values(values))) {
		if why := ready(value); why != nil {
			return why, nil
		}
	}
	return nil, nil
}
