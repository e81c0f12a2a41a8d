package sample

import (
	"cmp"
	"encoding/pem"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// WhyEntryUntestable returns a value for state.Revoked.Untestable that covers all certificates
// that a request revoked with a log entry.
func WhyEntryUntestable(v *state.View, index uint64, requestID string) (why string) {
	var serials []lifecycle.Serial
	err := v.EachLeafOf(index, func(l *state.Leaf) {
		if l.Kind != state.EventCertRevoked || l.RequestID != requestID {
			return
		}
		serials = append(serials, l.Serials...)
		if len(l.Untracked) > 0 {
			why = WhyUntestable(nil)
		}
	})
	if err != nil || len(serials) == 0 { // the events may be archived
		return WhyUntestable(nil)
	}
	for _, serial := range serials {
		if why == "" || why == state.AlsoForServers { // any other reason concerns more consumers
			why = cmp.Or(WhyCertificateUntestable(v, serial.String()), why)
		}
	}
	return why
}

// WhyCertificateUntestable is WhyUntestable for a serial number, or an X.509 or SSH certificate as text.
func WhyCertificateUntestable(v *state.View, text string) string {
	var raw []byte
	if serial, err := lifecycle.ParseSerial(text); err == nil {
		raw, _ = v.CertificateDER(serial) // a certificate that cannot be read counts as untestable
	} else if block, _ := pem.Decode([]byte(text)); block != nil {
		raw = block.Bytes
	} else if key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(text)); err == nil {
		raw = key.Marshal()
	}
	return WhyUntestable(raw)
}
