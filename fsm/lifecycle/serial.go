package lifecycle

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
)

// SerialBytes is the longest serial number that RFC 5280 section 4.1.2.2 allows.
const SerialBytes = 20

// Serial is the serial number of a certificate of this cluster, big endian: one byte 0x01,
// which keeps it positive and of constant length, the time in milliseconds (48 bits), and 104
// random bits. It is unique for all issuers. Serial numbers sort by time, so new certificates
// are appended to the tables. In an X.509 certificate, Tagged replaces 40 of the random bits.
type Serial [SerialBytes]byte

// NewSerial makes a serial number from an instant and 104 bits of crypto/rand.
func NewSerial(at Instant, random [13]byte) (s Serial) {
	s[0] = 1
	for i := range 6 {
		s[1+i] = byte(uint64(at) >> (40 - 8*i))
	}
	copy(s[7:], random[:])
	return s
}

// The bytes of a serial number that hold its tag.
const serialTagStart, serialTagEnd = 7, 12

// Tagged returns the serial number with a digest of the certificate's requester and profile in
// place of the first 40 random bits. The CA's signature then covers both, although the certificate
// contains neither name.
func (s Serial) Tagged(requester, profile string) Serial {
	return s.tagged("chancery-serial/1\n", requester, profile)
}

// TaggedAsBound is Tagged for a serial number whose last 64 bits are a salted hash of the request's
// credential. The different tag keeps a leader from passing those bits off as random.
func (s Serial) TaggedAsBound(requester, profile string) Serial {
	return s.tagged("chancery-serial/2\n", requester, profile)
}

func (s Serial) tagged(domain, requester, profile string) Serial {
	b := append(make([]byte, 0, 256), domain...)
	b = append(append(b, s[:serialTagStart]...), s[serialTagEnd:]...)
	b = append(append(append(b, requester...), '\n'), profile...)
	sum := sha256.Sum256(b)
	copy(s[serialTagStart:serialTagEnd], sum[:])
	return s
}

// At returns the time in the serial number, by the clock of the node that made it.
func (s Serial) At() Instant {
	var n int64
	for _, b := range s[1:7] {
		n = n<<8 | int64(b)
	}
	return Instant(n)
}

// Valid reports whether the serial number has the form that this cluster uses.
func (s Serial) Valid() bool { return s[0] == 1 }

// String returns 40 lower-case hex digits.
func (s Serial) String() string { return hex.EncodeToString(s[:]) }

// MarshalText returns the text that people see.
func (s Serial) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText accepts what ParseSerial accepts.
func (s *Serial) UnmarshalText(b []byte) (err error) {
	*s, err = ParseSerial(string(b))
	return err
}

var withoutSeparators = strings.NewReplacer(":", "", " ", "")

// ParseSerial reads a serial number as tools print it: hex digits in any case, with colons or
// spaces, with or without 0x and leading zeros.
func ParseSerial(text string) (s Serial, err error) {
	const longest = 256 // enough for any way to write 40 digits
	if len(text) > longest {
		return s, fmt.Errorf("serial of %d characters: write its 40 hex digits", len(text))
	}
	digits := strings.ToLower(strings.TrimSpace(text))
	digits = strings.TrimPrefix(digits, "0x")
	digits = withoutSeparators.Replace(digits)
	digits = strings.TrimLeft(digits, "0")
	raw, err := hex.DecodeString("0" + digits)
	if err != nil || len(raw) != SerialBytes || raw[0] != 1 {
		return s, fmt.Errorf("serial %q is none this cluster gives out: those have 40 hex digits and begin with 01", text)
	}
	return Serial(raw), nil
}

// SerialOf reads the content of a DER INTEGER. ok is false for a serial number that is not
// from this cluster.
func SerialOf(integer []byte) (s Serial, ok bool) {
	if len(integer) != SerialBytes || integer[0] != 1 {
		return s, false
	}
	return Serial(integer), true
}
