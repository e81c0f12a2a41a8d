package lifecycle

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"fmt"
	"math/big"
	"slices"
)

// ParentCRL is the newest CRL of a CA outside the cluster that is above an external issuer.
type ParentCRL struct {
	Rev        uint64  `cbor:"1,keyasint"`
	DER        []byte  `cbor:"2,keyasint"`
	Number     uint64  `cbor:"3,keyasint"`
	NextUpdate Instant `cbor:"4,keyasint"`
	ImportedAt Instant `cbor:"5,keyasint"`

	// These are from the first import.
	Parent []byte `cbor:"6,keyasint"`           // the CA's certificate
	KeyID  []byte `cbor:"7,keyasint,omitempty"` // the CA's key identifier, from a certificate that it signed
	First  uint64 `cbor:"8,keyasint"`           // the entry's index

	// Pending is a newer CRL that a recovery has left for review. It stops the CAs that it lists, but is
	// not served. From Format 8 on.
	Pending       []byte `cbor:"9,keyasint,omitempty" json:",omitempty"`
	PendingNumber uint64 `cbor:"10,keyasint,omitempty" json:",omitempty"`
}

// CRLFacts are the parts of a full CRL that the state machine uses.
type CRLFacts struct {
	Issuer     []byte // Name, DER
	Number     uint64
	ThisUpdate Instant
	NextUpdate Instant
	Entries    []CRLEntry
}

var (
	oidCRLNumber      = []byte{0x55, 0x1d, 0x14} // 2.5.29.20
	oidAuthorityKeyID = []byte{0x55, 0x1d, 0x23} // 2.5.29.35

	errNoCRLNumber = errors.New("it has no CRL number (for openssl ca, set crlnumber)")
	errCriticalCRL = errors.New("it has a critical extension, so it may be a delta, partitioned or indirect CRL: export a full CRL")
)

// ReadCRL parses a CertificateList (RFC 5280, section 5.1) without verifying its signature. It
// rejects a CRL that may not cover every certificate of its issuer.
func ReadCRL(der []byte) (*CRLFacts, error) {
	c := new(CRLFacts)
	if err := c.read(der); err != nil {
		return nil, fmt.Errorf("read the CRL: %w", err)
	}
	return c, nil
}

func (c *CRLFacts) read(der []byte) (err error) {
	tbs, _ := splitBitString(der, 2)
	fields := readSequence(tbs) // version, signature, issuer, thisUpdate, nextUpdate, [entries], extensions
	switch n := len(fields); {
	case n < 3:
		return errDER
	case fields[n-1].tag != derExplicit0:
		return errNoCRLNumber
	case n < 6 || n > 7 || fields[4].tag == derSequence:
		return errors.New("it is malformed or has no nextUpdate")
	}
	c.Issuer = fields[2].whole
	if c.ThisUpdate, err = readTime(fields[3]); err != nil {
		return err
	}
	if c.NextUpdate, err = readTime(fields[4]); err != nil {
		return err
	}
	number, critical := findExtension(fields[len(fields)-1].content, oidCRLNumber)
	n := new(big.Int).SetBytes(number.content)
	switch {
	case critical:
		return errCriticalCRL
	case number.tag != derInteger || len(number.content) == 0:
		return errNoCRLNumber
	case number.content[0] >= 0x80 || !n.IsUint64():
		return errors.New("its number is negative or longer than 64 bits")
	}
	c.Number = n.Uint64()
	if len(fields) == 7 {
		return c.readEntries(fields[5])
	}
	return nil
}

func (c *CRLFacts) readEntries(list element) error {
	entries := readSequence(list.whole)
	if len(entries) == 0 && len(list.content) > 0 {
		return errDER
	}
	for _, e := range entries {
		fields := readSequence(e.whole) // serial, revocationDate, [extensions]
		if len(fields) < 2 || fields[0].tag != derInteger {
			return errDER
		}
		at, err := readTime(fields[1])
		if err != nil {
			return err
		}
		entry := CRLEntry{Serial: NewRawSerial(fields[0].content), At: at, Reason: Unspecified}
		if len(fields) > 2 {
			code, critical := findExtension(fields[2].whole, oidReasonCode[:])
			if critical {
				return errCriticalCRL
			}
			if i := slices.IndexFunc(Reasons, func(r Reason) bool { return bytes.Equal(code.content, []byte{byte(r.Code())}) }); i >= 0 {
				entry.Reason = Reasons[i]
			}
		}
		c.Entries = append(c.Entries, entry)
	}
	return nil
}

// readSequence returns the elements of a SEQUENCE, or nil if der is malformed.
func readSequence(der []byte) (elements []element) {
	outer, _, err := readTagged(der, derSequence)
	for rest := outer.content; err == nil && len(rest) > 0; {
		var e element
		e, rest, err = readElement(rest)
		elements = append(elements, e)
	}
	if err != nil {
		return nil
	}
	return elements
}

// findExtension returns the value of one extension, or the zero element. It also reports whether
// any extension in the list is critical.
func findExtension(extensions, oid []byte) (value element, anyCritical bool) {
	for _, e := range readSequence(extensions) {
		fields := readSequence(e.whole) // extnID, [critical], extnValue
		if len(fields) > 2 && !bytes.Equal(fields[1].content, []byte{0}) {
			anyCritical = true
		}
		if len(fields) >= 2 && bytes.Equal(fields[0].content, oid) {
			value, _, _ = readElement(fields[len(fields)-1].content)
		}
	}
	return value, anyCritical
}

// AuthorityKeyID returns the key identifier of the certificate's issuer, or nil if it has none.
func (c *CertFacts) AuthorityKeyID() []byte {
	const keyIdentifier = 0x80 // [0] IMPLICIT
	fields := readSequence(c.TBS)
	if len(fields) == 0 {
		return nil
	}
	value, _ := findExtension(fields[len(fields)-1].content, oidAuthorityKeyID)
	if parts := readSequence(value.whole); len(parts) > 0 && parts[0].tag == keyIdentifier {
		return parts[0].content
	}
	return nil
}

// Signed reports whether the key of this certificate signed a certificate or a CRL. Another CA may
// pair its key with any SHA-2 hash, so Signed tries each.
func (c *CertFacts) Signed(der []byte) bool {
	tbs, signature := splitBitString(der, 2)
	_, public := splitBitString(c.SPKI, 1)
	if signature == nil || public == nil {
		return false
	}
	if len(public) == ed25519.PublicKeySize {
		return ed25519.Verify(public, tbs, signature)
	}
	sum256, sum384, sum512 := sha256.Sum256(tbs), sha512.Sum384(tbs), sha512.Sum512(tbs)
	hashes, key := []crypto.Hash{crypto.SHA256, crypto.SHA384, crypto.SHA512}, readRSAKey(public)
	for i, digest := range [][]byte{sum256[:], sum384[:], sum512[:]} {
		if key != nil && (rsa.VerifyPKCS1v15(key, hashes[i], digest, signature) == nil || rsa.VerifyPSS(key, hashes[i], digest, signature, nil) == nil) {
			return true
		}
		for _, curve := range []elliptic.Curve{elliptic.P256(), elliptic.P384(), elliptic.P521()} {
			if verifyECDSA(curve, public, digest, signature) { // a point has the length of only one curve
				return true
			}
		}
	}
	return false
}
