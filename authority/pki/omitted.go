package pki

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/crypto/cryptobyte"
	cbasn1 "golang.org/x/crypto/cryptobyte/asn1"
)

// keyUsageNames are in the order of the bits of KeyUsage.
var keyUsageNames = []string{"digitalSignature", "contentCommitment", "keyEncipherment", "dataEncipherment", "keyAgreement", "keyCertSign", "cRLSign", "encipherOnly", "decipherOnly"}

// Omitted returns a warning for each part of the request that the certificate lacks. It compares
// the two, so it does not depend on why a part was left out.
func (r *Request) Omitted(cert *x509.Certificate) (warnings []string) {
	var parts []string
	for _, a := range without(r.Subject, CertificateSubject(cert)) {
		parts = append(parts, fmt.Sprintf("subject attribute %.200q", a))
	}
	got := CertificateNames(cert)
	asked, err := r.Names.withoutRootDots().Normalize()
	if err != nil {
		asked = r.Names
	}
	for _, name := range without(asked.all(), got.all()) {
		parts = append(parts, fmt.Sprintf("name %.200q", name))
	}
	for _, e := range r.Extensions {
		parts = append(parts, r.omittedOf(e, cert)...)
	}
	for _, oid := range r.Attributes {
		parts = append(parts, "attribute "+describeOID(oid))
	}
	for _, part := range parts {
		// Invalid UTF-8 has become U+FFFD, which %q does not escape and lifecycle.Printable rejects.
		part = strings.ReplaceAll(part, "\ufffd", `\ufffd`)
		warnings = append(warnings, "the certificate omits the requested "+part)
	}
	return warnings
}

// omittedOf describes what the certificate lacks of one requested extension.
func (r *Request) omittedOf(e Extension, cert *x509.Certificate) (parts []string) {
	var granted Extension
	for _, have := range cert.Extensions {
		if have.Id.String() == e.OID {
			granted = Extension{e.OID, have.Critical, have.Value}
		}
	}
	var bits asn1.BitString
	value := cryptobyte.String(e.Value)
	switch oids, qualified, isList := readOIDList(e.Value); {
	case e.OID == extBasicConstraints:
		if r.BasicConstraints.IsCA && r.BasicConstraints.PathLen < 0 {
			parts = append(parts, fmt.Sprintf("unlimited path length: it has path length %d", cert.MaxPathLen))
		}
	case e.OID == extKeyUsage && value.ReadASN1BitString(&bits):
		for i, name := range keyUsageNames {
			if bits.At(i) == 1 && cert.KeyUsage&(1<<i) == 0 {
				parts = append(parts, "key usage "+name)
			}
		}
	case (e.OID == extExtendedKeyUsage || e.OID == extPolicies) && isList:
		what := "extended key usage "
		if e.OID == extPolicies {
			what = "policy "
		}
		have, _, _ := readOIDList(granted.Value)
		for _, oid := range oids {
			if !slices.Contains(have, oid) {
				parts = append(parts, what+describeOID(oid))
			} else if slices.Contains(qualified, oid) {
				parts = append(parts, "qualifiers of "+what+oid)
			}
		}
	case granted.OID == "" && e.Critical:
		return []string{"critical extension " + describeOID(e.OID)}
	case granted.OID == "":
		return []string{"extension " + describeOID(e.OID)}
	case !bytes.Equal(granted.Value, e.Value):
		return []string{"value of extension " + describeOID(e.OID)}
	}
	if e.Critical && granted.OID != "" && !granted.Critical {
		parts = append(parts, "critical flag of extension "+describeOID(e.OID))
	}
	return parts
}

// readOIDList parses extendedKeyUsage or certificatePolicies. qualified lists the policies that
// have qualifiers.
func readOIDList(der cryptobyte.String) (oids, qualified []string, ok bool) {
	var list cryptobyte.String
	if !der.ReadASN1(&list, cbasn1.SEQUENCE) {
		return nil, nil, false
	}
	for !list.Empty() {
		var oid string
		var policy cryptobyte.String
		if list.PeekASN1Tag(cbasn1.SEQUENCE) {
			ok = list.ReadASN1(&policy, cbasn1.SEQUENCE) && readOID(&policy, &oid)
		} else {
			ok = readOID(&list, &oid)
		}
		if !ok {
			return nil, nil, false
		}
		if oids = append(oids, oid); !policy.Empty() {
			qualified = append(qualified, oid)
		}
	}
	return oids, qualified, true
}
