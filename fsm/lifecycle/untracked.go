package lifecycle

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
)

// MaxRawSerialBytes exceeds RFC 5280's limit of 20 octets, which some CAs ignore.
const MaxRawSerialBytes = 32

// RawSerial is the serial number of any X.509 certificate: the content octets of its DER
// INTEGER, in lower-case hex. Unlike a Serial, it is unique only per CA key.
type RawSerial string

// NewRawSerial converts the content octets of a DER INTEGER.
func NewRawSerial(integer []byte) RawSerial { return RawSerial(hex.EncodeToString(integer)) }

// ParseRawSerial accepts only the canonical form.
func ParseRawSerial(text string) (RawSerial, error) {
	return RawSerial(text), RawSerial(text).Check()
}

// Bytes returns the content octets of a valid serial number.
func (s RawSerial) Bytes() []byte {
	b, _ := hex.DecodeString(string(s))
	return b
}

// SSH returns the serial number on a KRL: the last 64 bits. Only those are in the serial field
// of an SSH certificate; the bytes before them keep certificates apart that share that field.
func (s RawSerial) SSH() uint64 {
	b := append(make([]byte, 8), s.Bytes()...)
	return binary.BigEndian.Uint64(b[len(b)-8:])
}

// Check verifies that s is canonical.
func (s RawSerial) Check() error {
	b := s.Bytes()
	switch {
	case len(b) == 0 || len(b) > MaxRawSerialBytes || NewRawSerial(b) != s:
		return fmt.Errorf("serial number %.80q must be 1 to %d bytes in lower-case hex", string(s), MaxRawSerialBytes)
	case len(b) > 1 && (b[0] == 0 && b[1] < 0x80 || b[0] == 0xff && b[1] >= 0x80):
		return fmt.Errorf("serial number %s is not a minimal DER integer", s)
	}
	return nil
}

// UntrackedID identifies an untracked certificate: one that a CA key of the cluster signed but
// that has no Certificate row. The key may have signed it before it was imported, or a restore
// may have lost the row.
type UntrackedID struct {
	KID    string    `cbor:"1,keyasint" json:"kid"` // of the CA key
	Serial RawSerial `cbor:"2,keyasint" json:"serial"`
}

// UntrackedRevocation records that an untracked certificate is revoked or on hold.
type UntrackedRevocation struct {
	CertRevocation `cbor:"1,keyasint"`

	// These are zero if the certificate is known only from an imported CRL.
	NotAfter Instant `cbor:"2,keyasint,omitempty"`
	SPKIHash []byte  `cbor:"3,keyasint,omitempty"`

	Requester string `cbor:"4,keyasint,omitempty"` // "" = unknown
	SSHKey    []byte `cbor:"5,keyasint,omitempty"` // the compromised public key of an SSH certificate
	SSHKeyID  []byte `cbor:"6,keyasint,omitempty"` // identifies an SSH certificate with serial number 0

	Person PersonID `cbor:"7,keyasint,omitempty"` // who requested it as Requester; from Format 6 on
}

// State returns CertHeld or CertRevoked.
func (r *UntrackedRevocation) State() CertState {
	if r.Reason == CertificateHold {
		return CertHeld
	}
	return CertRevoked
}
