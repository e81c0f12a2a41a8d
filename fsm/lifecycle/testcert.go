package lifecycle

import (
	"bytes"
	"slices"
)

// ProfileTest is the profile in the records of test certificates. No stored profile applies to them.
const ProfileTest = "test-identity"

// TestUse is the purpose of a test certificate. The values are stored and never change.
type TestUse uint8

// Values of TestUse.
const (
	NotForTests TestUse = iota
	TestControl         // probes always get it, and it stays valid
	TestSpare           // probes get it shortly before the cluster revokes it
	TestReserve         // a long-lived spare, for a CA key that cannot issue another one
)

// MaxLifetime returns how long a test certificate may be valid after it is issued.
func (u TestUse) MaxLifetime() Milliseconds {
	if u == TestSpare {
		return 50 * Hour // a day unused, and a day after its revocation
	}
	return 45 * Day
}

// MaxTestCertificates limits TestSeries.Certificates, and so the entries that one consumer's test
// certificates can occupy on one revocation list.
const MaxTestCertificates = 256

// A TestSeries lists the test certificates that one CA key has issued for one consumer, while they are
// valid or on its revocation list. From Format 9 on.
type TestSeries struct {
	Rev          uint64            `cbor:"1,keyasint"`
	Key          KeyID             `cbor:"2,keyasint"`
	Consumer     string            `cbor:"3,keyasint"`
	KID          string            `cbor:"4,keyasint"`
	Certificates []TestCertificate `cbor:"5,keyasint"` // oldest first

	// Misses counts the latest tests in a row whose spare no machine accepted before its revocation.
	Misses int `cbor:"6,keyasint,omitempty"`
}

// A TestCertificate repeats the parts of a Certificate that the schedule of tests depends on.
type TestCertificate struct {
	Serial   Serial  `cbor:"1,keyasint"`
	Use      TestUse `cbor:"2,keyasint"`
	Index    uint64  `cbor:"3,keyasint"`
	NotAfter Instant `cbor:"4,keyasint"`

	OfferedIndex uint64  `cbor:"5,keyasint,omitempty"`
	OfferedAt    Instant `cbor:"6,keyasint,omitempty"`
	// AfterRevocation means that a real certificate was revoked between the previous offer and this one.
	AfterRevocation bool `cbor:"7,keyasint,omitempty"`

	RevokedIndex uint64  `cbor:"8,keyasint,omitempty"`
	RevokedAt    Instant `cbor:"9,keyasint,omitempty"`
	// Completed means that it was revoked to complete a test, and for no other reason since.
	Completed bool `cbor:"10,keyasint,omitempty"`
}

// IsUnused reports whether it is an unrevoked spare that no probe has been given.
func (c *TestCertificate) IsUnused() bool {
	return c.Use != TestControl && c.OfferedIndex == 0 && c.RevokedIndex == 0
}

// IsOffered reports whether probes are given the spare, and it has not been revoked yet.
func (c *TestCertificate) IsOffered() bool { return c.OfferedIndex != 0 && c.RevokedIndex == 0 }

// Find returns the entry with a serial number, or nil.
func (s *TestSeries) Find(serial Serial) *TestCertificate {
	return find(s.Certificates, func(c *TestCertificate) bool { return c.Serial == serial })
}

// LastOffer returns the spare that was offered last, or nil. It ignores certificates from before a log index.
func (s *TestSeries) LastOffer(since uint64) (last *TestCertificate) {
	for n := range s.Certificates {
		c := &s.Certificates[n]
		if c.Index > since && c.OfferedIndex != 0 && (last == nil || c.OfferedIndex > last.OfferedIndex) {
			last = c
		}
	}
	return last
}

// Listed returns how many of the certificates are on the revocation list.
func (s *TestSeries) Listed() (n int) {
	for _, c := range s.Certificates {
		if c.RevokedIndex != 0 {
			n++
		}
	}
	return n
}

// TaggedAsTest is Tagged for a consumer's test certificate. The CA's signature then shows that it is one.
func (s Serial) TaggedAsTest(consumer string) Serial {
	return s.tagged("chancery-serial/test\n", consumer, ProfileTest)
}

// IsRoutineRevocation reports whether it is a test certificate that the cluster has revoked by itself. A
// revocation that a caller requests, or that reports a compromise, is a real one.
func (c *Certificate) IsRoutineRevocation() bool {
	return c.Test && c.Revocation != nil && c.Revocation.By == "system" && !c.Revocation.Reason.IsCompromise()
}

// CompletedTest reports whether it is a spare that the cluster has revoked to complete a test.
func (c *Certificate) CompletedTest() bool {
	return c.IsRoutineRevocation() && c.OfferedIndex != 0 && c.Revocation.Reason == Superseded
}

// LastRealChange is RevokedIndex without the routine revocations of test certificates.
func (t *CertTally) LastRealChange() uint64 {
	if t.HasTests {
		return t.RealRevokedIndex
	}
	return t.RevokedIndex
}

// Encodings in the extensions and the subject of a test certificate.
var (
	oidCommonName       = []byte{0x55, 0x04, 0x03}
	oidSubjectAltName   = []byte{0x55, 0x1d, 0x11}
	oidBasicConstraints = []byte{0x55, 0x1d, 0x13}
	onlyClientAuth      = []byte{0x30, 0x0a, 0x06, 0x08, 0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x02}
	notCA               = []byte{0x30, 0x00}
)

const (
	derSet     = 0x31
	derDNSName = 0x82
	derURI     = 0x86
)

// MatchesTest reports whether an encoded certificate can only authenticate a client, and only under the
// names in the row.
func (c *Certificate) MatchesTest(raw []byte) bool {
	if c.SSH() {
		f, err := ReadSSHCertificate(raw)
		// The ID has the whole serial number, and so its tag.
		return err == nil && !f.Host && len(f.Extensions) == 0 && f.ID == c.Requester+"/"+c.Serial.String() && c.MatchesSSH(&f)
	}
	facts, err := ReadCertificate(raw)
	extensions, ok := extensionsOf(raw)
	if err != nil || !ok || !isOnlyCommonName(facts.Subject, c.Subject) {
		return false
	}
	forClients := false
	for len(extensions) > 0 {
		var e element
		if e, extensions, err = readTagged(extensions, derSequence); err != nil {
			return false
		}
		oid, value, ok := readExtension(e.content)
		switch {
		case bytes.Equal(oid, oidExtendedKeyUsage):
			forClients = true
			ok = ok && bytes.Equal(value, onlyClientAuth)
		case bytes.Equal(oid, oidBasicConstraints):
			ok = ok && bytes.Equal(value, notCA)
		case bytes.Equal(oid, oidSubjectAltName):
			ok = ok && c.hasAltNames(value)
		}
		if !ok {
			return false
		}
	}
	return forClients
}

// isOnlyCommonName reports whether an encoded Name consists of one common name with this value.
func isOnlyCommonName(name []byte, want string) bool {
	for _, tag := range []byte{derSequence, derSet, derSequence} {
		e, rest, err := readTagged(name, tag)
		if err != nil || len(rest) > 0 {
			return false
		}
		name = e.content
	}
	oid, rest, err := readTagged(name, derOID)
	if err != nil || !bytes.Equal(oid.content, oidCommonName) {
		return false
	}
	value, rest, err := readElement(rest)
	return err == nil && len(rest) == 0 && string(value.content) == want
}

// hasAltNames reports whether every name in a GeneralNames is one of the row's DNS names or URIs.
func (c *Certificate) hasAltNames(generalNames []byte) bool {
	list, _, err := readTagged(generalNames, derSequence)
	if err != nil {
		return false
	}
	for in := list.content; len(in) > 0; {
		var e element
		if e, in, err = readElement(in); err != nil {
			return false
		}
		isDNSName := e.tag == derDNSName && slices.Contains(c.DNS, string(e.content))
		isURI := e.tag == derURI && slices.Contains(c.URIs, string(e.content))
		if !isDNSName && !isURI {
			return false
		}
	}
	return true
}
