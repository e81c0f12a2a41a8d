package sample

import (
	"cmp"
	"encoding/pem"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Testability is what a probe can show about some revoked certificates. It has the values for the fields of
// state.Revoked with the same names.
type Testability struct {
	Untestable string
	URLGroups  state.URLGroups
}

// TestabilityOfEntry covers all certificates that a request revoked with a log entry.
func TestabilityOfEntry(v *state.View, index uint64, requestID string) (t Testability) {
	unknown := Testability{Untestable: WhyUntestable(nil)}
	var serials []lifecycle.Serial
	hasUntracked := false
	err := v.EachLeafOf(index, func(l *state.Leaf) {
		if l.Kind == state.EventCertRevoked && l.RequestID == requestID {
			serials = append(serials, l.Serials...)
			hasUntracked = hasUntracked || len(l.Untracked) > 0
		}
	})
	if err != nil || hasUntracked || len(serials) == 0 { // the events may be archived
		return unknown
	}
	rows, err := v.CertificatesOf(serials)
	if err != nil {
		return unknown
	}
	for n, row := range rows {
		raw, _ := v.CertificateDER(serials[n]) // a certificate that cannot be read counts as untestable
		t.Untestable = cmp.Or(WhyUntestable(raw), t.Untestable)
		if t.Untestable != "" && t.Untestable != state.AlsoForServers { // any other reason concerns every consumer
			break
		}
		if row != nil && row.Revocation != nil {
			t.URLGroups = state.URLGroupsWith(t.URLGroups, raw, row.IssuerKID, row.Revocation.ListedIndex())
		}
	}
	return t
}

// TestabilityOfCertificate covers one certificate. text is its serial number, or an X.509 or SSH certificate.
// own is its revocation, or nil if only a CA above it is revoked.
func TestabilityOfCertificate(v *state.View, text string, own *state.Revoked) Testability {
	var raw []byte
	if serial, err := lifecycle.ParseSerial(text); err == nil {
		raw, _ = v.CertificateDER(serial) // a certificate that cannot be read counts as untestable
	} else if block, _ := pem.Decode([]byte(text)); block != nil {
		raw = block.Bytes
	} else if key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(text)); err == nil {
		raw = key.Marshal()
	}
	t := Testability{Untestable: WhyUntestable(raw)}
	if own != nil {
		t.URLGroups = state.URLGroupsWith(nil, raw, own.KIDs[0], own.CertIndex)
	}
	return t
}
