package report

import (
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// CertificatesByKey counts the valid certificates of each X.509 and SSH CA, and returns how many it has
// examined. With an error, the counts are lower bounds.
func CertificatesByKey(v *state.View, now lifecycle.Instant) (counts map[lifecycle.KeyID]uint64, examined int, err error) {
	byKID, err := countValid(v, now)
	counts = map[lifecycle.KeyID]uint64{}
	for kid, n := range byKID {
		examined += int(n)
		if ver := v.VersionByKID(kid); ver != nil && caValid(v, kid, now) {
			counts[ver.Key] += n
		}
	}
	return counts, examined, err
}

func caValid(v *state.View, kid string, now lifecycle.Instant) bool {
	if ca := v.CACertByKID(kid); ca != nil {
		return v.HasValidChain(ca, now)
	}
	return v.SSHCARevocation(kid) == nil
}
