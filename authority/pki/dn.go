package pki

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/crypto/cryptobyte"
	cbasn1 "golang.org/x/crypto/cryptobyte/asn1"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Attribute is one part of a distinguished name.
type Attribute struct {
	OID   string
	Value string
}

// Subject is a distinguished name in the order of its encoding. Multi-valued RDNs are flattened.
type Subject []Attribute

const (
	oidCommonName         = "2.5.4.3"
	oidOrganization       = "2.5.4.10"
	oidOrganizationalUnit = "2.5.4.11"
	oidCountry            = "2.5.4.6"
	oidEmailAddress       = "1.2.840.113549.1.9.1"
)

// attributeType describes the values of an attribute (RFC 5280 appendix A.1).
type attributeType struct {
	name, oid string
	maxLength int        // in characters
	tag       cbasn1.Tag // 0 = DirectoryString
}

var attributeTypes = []attributeType{
	{"CN", oidCommonName, 64, 0},
	{"O", oidOrganization, 64, 0},
	{"OU", oidOrganizationalUnit, 64, 0},
	{"C", oidCountry, 2, cbasn1.PrintableString},
	{"ST", "2.5.4.8", 128, 0},
	{"L", "2.5.4.7", 128, 0},
	{"STREET", "2.5.4.9", 128, 0},
	{"postalCode", "2.5.4.17", 16, 0},
	{"serialNumber", "2.5.4.5", 64, cbasn1.PrintableString},
	{"dnQualifier", "2.5.4.46", 64, cbasn1.PrintableString},
	{"DC", "0.9.2342.19200300.100.1.25", 63, cbasn1.IA5String},
	{"UID", "0.9.2342.19200300.100.1.1", 256, 0},
	{"title", "2.5.4.12", 64, 0},
	{"GN", "2.5.4.42", 64, 0},
	{"SN", "2.5.4.4", 64, 0},
	{"emailAddress", oidEmailAddress, 255, cbasn1.IA5String},
}

func (a Attribute) kind() attributeType {
	if i := slices.IndexFunc(attributeTypes, func(t attributeType) bool { return t.oid == a.OID }); i >= 0 {
		return attributeTypes[i]
	}
	return attributeType{name: a.OID, oid: a.OID, maxLength: lifecycle.MaxNameTextBytes}
}

func (a Attribute) isCommonName() bool { return a.OID == oidCommonName }

// parseAttribute parses TYPE=VALUE. It does not validate the value, which may be a pattern.
func parseAttribute(s string) (Attribute, error) {
	name, value, _ := strings.Cut(s, "=")
	if value == "" {
		return Attribute{}, fmt.Errorf("subject attribute %.80q must have the form TYPE=VALUE, such as O=Example", s)
	}
	if i := slices.IndexFunc(attributeTypes, func(t attributeType) bool { return strings.EqualFold(t.name, name) }); i >= 0 {
		return Attribute{attributeTypes[i].oid, value}, nil
	}
	if _, err := parseOID(name); err != nil {
		return Attribute{}, fmt.Errorf("unknown subject attribute %.80q: use a name such as CN, O, OU, C, ST, L or DC, or an OID", name)
	}
	return Attribute{name, value}, nil
}

// String formats the attribute as in RFC 4514.
func (a Attribute) String() string {
	return a.kind().name + strings.TrimPrefix(pkix.Name{CommonName: a.Value}.String(), "CN")
}

// String formats the subject as in RFC 4514, which puts the last attribute first.
func (s Subject) String() string {
	parts := make([]string, len(s))
	for i, a := range s {
		parts[len(s)-1-i] = a.String()
	}
	return strings.Join(parts, ",")
}

// commonName returns the last common name, as crypto/x509 does.
func (s Subject) commonName() string {
	for _, a := range slices.Backward(s) {
		if a.isCommonName() {
			return a.Value
		}
	}
	return ""
}

// CertificateSubject returns the subject of a certificate.
func CertificateSubject(cert *x509.Certificate) (s Subject) {
	for _, n := range cert.Subject.Names {
		s = append(s, Attribute{n.Type.String(), fmt.Sprint(n.Value)})
	}
	return s
}

// FormatSubject formats the DER of a Name. It returns "" for an invalid one.
func FormatSubject(der cryptobyte.String) string {
	var rdns cryptobyte.String
	if !der.ReadASN1(&rdns, cbasn1.SEQUENCE) {
		return ""
	}
	s, _ := parseSubject(rdns) // empty after an error
	return s.String()
}

// stringTag validates the value and returns its ASN.1 type.
func (a Attribute) stringTag() (cbasn1.Tag, error) {
	kind := a.kind()
	printable := strings.Trim(a.Value, alphanumeric+upperCase+" '()+,-./:=?") == ""
	var want string
	switch {
	case !lifecycle.Printable(a.Value):
		want = "must not contain control characters"
	case a.Value == "" || utf8.RuneCountInString(a.Value) > kind.maxLength:
		want = fmt.Sprintf("must have 1 to %d characters", kind.maxLength)
	case a.OID == oidCountry && (len(a.Value) != 2 || strings.Trim(a.Value, upperCase) != ""):
		want = "must be a country code of two capital letters"
	case kind.tag == cbasn1.PrintableString && !printable:
		want = "may contain only ASCII letters, digits, spaces and '()+,-./:=?"
	case kind.tag == cbasn1.IA5String && !isASCII(a.Value):
		want = "may contain only ASCII characters"
	case kind.tag != 0:
		return kind.tag, nil
	case printable:
		return cbasn1.PrintableString, nil
	default:
		return cbasn1.UTF8String, nil
	}
	return 0, fmt.Errorf("subject attribute %s=%.80q %s", kind.name, a.Value, want)
}

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r >= utf8.RuneSelf })
}

// marshal encodes the subject with one attribute per RDN.
func (s Subject) marshal() ([]byte, error) {
	rdns := make(pkix.RDNSequence, len(s))
	for i, a := range s {
		oid, err := parseOID(a.OID)
		if err != nil {
			return nil, err
		}
		tag, err := a.stringTag()
		if err != nil {
			return nil, err
		}
		rdns[i] = pkix.RelativeDistinguishedNameSET{{Type: oid, Value: asn1.RawValue{Tag: int(tag), Bytes: []byte(a.Value)}}}
	}
	return asn1.Marshal(rdns)
}

// rdnSequence returns the subject as crypto/x509 would parse it, without validating the values.
func (s Subject) rdnSequence() (rdns pkix.RDNSequence) {
	for _, a := range s {
		if oid, err := parseOID(a.OID); err == nil {
			rdns = append(rdns, pkix.RelativeDistinguishedNameSET{{Type: oid, Value: a.Value}})
		}
	}
	return rdns
}

var errSubjectDER = errors.New("its subject is not valid DER")

// parseSubject parses the content of a Name. Like OpenSSL, it does not hold a string to the
// character set of its type. marshal chooses a correct type.
func parseSubject(rdns cryptobyte.String) (s Subject, err error) {
	for !rdns.Empty() {
		var set cryptobyte.String
		if !rdns.ReadASN1(&set, cbasn1.SET) {
			return nil, errSubjectDER
		}
		for !set.Empty() {
			var pair, value cryptobyte.String
			var a Attribute
			var tag cbasn1.Tag
			if !set.ReadASN1(&pair, cbasn1.SEQUENCE) || !readOID(&pair, &a.OID) || !pair.ReadAnyASN1(&value, &tag) {
				return nil, errSubjectDER
			}
			if a.Value = decodeString(tag, value); a.Value != "" {
				s = append(s, a)
			}
		}
	}
	return s, nil
}

// ASN.1 string types that cryptobyte does not name.
const (
	tagNumericString   cbasn1.Tag = 18
	tagVisibleString   cbasn1.Tag = 26
	tagUniversalString cbasn1.Tag = 28
	tagBMPString       cbasn1.Tag = 30
)

// decodeString returns a string as UTF-8, and any other value in hexadecimal.
func decodeString(tag cbasn1.Tag, b []byte) string {
	var runes []rune
	switch {
	case tag == tagBMPString && len(b)%2 == 0:
		var units []uint16
		for unit := range slices.Chunk(b, 2) {
			units = append(units, binary.BigEndian.Uint16(unit))
		}
		runes = utf16.Decode(units)
	case tag == tagUniversalString && len(b)%4 == 0:
		for unit := range slices.Chunk(b, 4) {
			runes = append(runes, rune(binary.BigEndian.Uint32(unit)))
		}
	case !slices.Contains([]cbasn1.Tag{cbasn1.UTF8String, cbasn1.PrintableString, cbasn1.IA5String, cbasn1.T61String, tagNumericString, tagVisibleString}, tag):
		return "#" + hex.EncodeToString(b)
	case tag == cbasn1.UTF8String || utf8.Valid(b):
		return string(b)
	default: // Latin-1
		for _, c := range b {
			runes = append(runes, rune(c))
		}
	}
	return string(runes)
}
