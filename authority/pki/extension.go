package pki

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/crypto/cryptobyte"
	cbasn1 "golang.org/x/crypto/cryptobyte/asn1"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Extension is an X.509 extension in a request or a profile.
type Extension struct {
	OID      string
	Critical bool
	Value    []byte
}

// reservedExtensions are the OIDs and arcs of extensions that Chancery writes itself, or that some
// verifier would obey instead of those.
var reservedExtensions = []string{
	"2.5.29",                 // id-ce: constraints, usages, names, policies, key identifiers, CRLs
	"1.3.6.1.5.5.7.1.1",      // authorityInfoAccess
	"1.3.6.1.5.5.7.1.11",     // subjectInfoAccess
	"1.3.6.1.5.5.7.1.14",     // proxyCertInfo
	"1.3.6.1.5.5.7.48.1",     // OCSP, including ocsp-nocheck
	"1.3.6.1.4.1.11129.2.4",  // Certificate Transparency
	"1.3.6.1.4.1.311.21.10",  // Microsoft's application policies, which replace extendedKeyUsage
	"1.3.6.1.4.1.311.21.11",  // and their mappings
	"1.3.6.1.4.1.311.21.12",  // and their constraints
	"2.16.840.1.113730.1.1",  // Netscape's certificate type, which can mark a CA
	"2.16.840.1.113730.1.2",  // Netscape's base URL
	"2.16.840.1.113730.1.3",  // Netscape's revocation URL
	"2.16.840.1.113730.1.4",  // Netscape's CA revocation URL
	"2.16.840.1.113730.1.12", // Netscape's server name
}

func isReserved(oid string) bool {
	return slices.ContainsFunc(reservedExtensions, func(arc string) bool {
		rest, ok := strings.CutPrefix(oid, arc)
		return ok && (rest == "" || rest[0] == '.')
	})
}

// checkCustomOID validates the OID of a custom extension.
func checkCustomOID(oid string) error {
	if _, err := parseOID(oid); err != nil {
		return err
	}
	if isReserved(oid) {
		return fmt.Errorf("extension %s is controlled by Chancery and cannot be a custom extension", describeOID(oid))
	}
	return nil
}

// parseOID accepts only the canonical spelling, so that OIDs can be compared as text.
func parseOID(s string) (oid asn1.ObjectIdentifier, err error) {
	if _, err := parsePolicy(s); err != nil {
		return nil, err
	}
	for arc := range strings.SplitSeq(s, ".") {
		n, err := strconv.ParseUint(arc, 10, 31)
		if err != nil || len(oid) == 1 && n >= 1<<31-80 { // the first two arcs share a number
			return nil, fmt.Errorf("OID %.80q has a number above 2^31, which crypto/x509 cannot parse", s)
		}
		oid = append(oid, int(n))
	}
	return oid, nil
}

// parsePolicy is parseOID for policies, whose arcs may have any size.
func parsePolicy(s string) (x509.OID, error) {
	oid, err := x509.ParseOID(s)
	if err != nil || oid.String() != s {
		return oid, fmt.Errorf("%.80q is not a valid OID, such as 1.3.6.1.4.1.32473.1", s)
	}
	return oid, nil
}

// maxOIDBytes bounds the time to format an OID. One with a UUID has 20 bytes.
const maxOIDBytes = 128

func readOID(in *cryptobyte.String, out *string) bool {
	var content cryptobyte.String
	var oid x509.OID
	if !in.ReadASN1(&content, cbasn1.OBJECT_IDENTIFIER) || len(content) > maxOIDBytes || oid.UnmarshalBinary(content) != nil {
		return false
	}
	*out = oid.String()
	return true
}

// maxExpandedTextBytes bounds the text of an extension once its variables are replaced.
const maxExpandedTextBytes = 8 << 10

// expandExtension replaces the variables in the text of a profile's extension. Other braces are literal.
func (r Requester) expandExtension(e lifecycle.Extension) (lifecycle.Extension, error) {
	if !e.HasVariables() {
		return e, nil
	}
	values, err := r.expand(textPattern, e.Text)
	if err != nil {
		return e, err
	}
	// Of a list, expand omits the values that it does not accept.
	isList := func(v string) bool { return len(r.values(v)) > 1 }
	text := values[0]
	if slices.ContainsFunc(variable.FindAllString(e.Text, -1), isList) || text == "" || len(text) > maxExpandedTextBytes || !lifecycle.Printable(text) {
		return e, fmt.Errorf("%w: extension %s requires exactly one printable value of %q for %s, of at most %d bytes", ErrName, e.OID, e.Text, r.Name, maxExpandedTextBytes)
	}
	e.Text = text
	return e, nil
}

// fixedExtension decodes an extension of a profile.
func fixedExtension(e lifecycle.Extension) (pkix.Extension, error) {
	value, err := hex.DecodeString(strings.NewReplacer(":", "", " ", "").Replace(e.DER))
	switch {
	case (e.DER == "") == (e.Text == ""):
		return pkix.Extension{}, fmt.Errorf("extension %s must have either der or text", e.OID)
	case err != nil:
		return pkix.Extension{}, fmt.Errorf("der of extension %s must be hexadecimal: %w", e.OID, err)
	case e.Text != "":
		if value, err = asn1.MarshalWithParams(e.Text, "utf8"); err != nil {
			return pkix.Extension{}, fmt.Errorf("text of extension %s: %w", e.OID, err)
		}
	}
	return Extension{e.OID, e.Critical, value}.custom()
}

// custom converts an extension that is not reserved.
func (e Extension) custom() (pkix.Extension, error) {
	if err := checkCustomOID(e.OID); err != nil {
		return pkix.Extension{}, err
	}
	if rest, err := asn1.Unmarshal(e.Value, new(asn1.RawValue)); err != nil || len(rest) > 0 {
		return pkix.Extension{}, fmt.Errorf("the value of extension %s must be one DER element", e.OID)
	}
	oid, err := parseOID(e.OID)
	return pkix.Extension{Id: oid, Critical: e.Critical, Value: e.Value}, err
}

// Extensions whose requested values are compared with the certificate.
const (
	extKeyUsage         = "2.5.29.15"
	extSubjectAltName   = "2.5.29.17"
	extBasicConstraints = "2.5.29.19"
	extPolicies         = "2.5.29.32"
	extExtendedKeyUsage = "2.5.29.37"
)

// oidNames are for messages.
var oidNames = map[string]string{
	"2.5.29.14": "subjectKeyIdentifier", extKeyUsage: "keyUsage", extSubjectAltName: "subjectAltName", extBasicConstraints: "basicConstraints",
	"2.5.29.30": "nameConstraints", "2.5.29.31": "cRLDistributionPoints", extPolicies: "certificatePolicies", extExtendedKeyUsage: "extendedKeyUsage",
	"1.3.6.1.5.5.7.1.1": "authorityInfoAccess", "1.3.6.1.5.5.7.1.24": "TLS Feature, or Must-Staple",
	"1.3.6.1.5.5.7.3.1": "serverAuth", "1.3.6.1.5.5.7.3.2": "clientAuth", "1.3.6.1.5.5.7.3.3": "codeSigning",
	"1.3.6.1.5.5.7.3.4": "emailProtection", "1.3.6.1.5.5.7.3.8": "timeStamping", "1.3.6.1.5.5.7.3.9": "OCSPSigning",
	"1.2.840.113549.1.9.2": "unstructuredName", "1.2.840.113549.1.9.7": "challengePassword",
}

func describeOID(oid string) string {
	if name := oidNames[oid]; name != "" {
		return oid + " (" + name + ")"
	}
	return oid
}
