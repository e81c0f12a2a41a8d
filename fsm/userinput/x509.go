package userinput

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
)

// Packages are built with a newer Go than the module requires. The functions in this file give the
// results of Go 1.26 with either, so that all nodes accept the same certificates, and stored ones open.

// ParseCertificate is x509.ParseCertificate as in Go 1.26. It accepts IPv4-mapped IPv6 addresses, rejects
// a name whose attribute is not a string, and treats ML-DSA as an unknown algorithm.
func ParseCertificate(der []byte) (*x509.Certificate, error) {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		if cert, err = parseWithMappedAddresses(der); err != nil {
			return nil, err
		}
	}
	for _, attribute := range slices.Concat(cert.Issuer.Names, cert.Subject.Names) {
		if _, ok := attribute.Value.(string); !ok {
			return nil, fmt.Errorf("x509: invalid RDNSequence: invalid attribute value: %v is not a string", attribute.Type)
		}
	}
	if cert.PublicKeyAlgorithm > x509.Ed25519 {
		cert.PublicKeyAlgorithm = x509.UnknownPublicKeyAlgorithm
		cert.PublicKey = nil
	}
	if cert.SignatureAlgorithm > x509.PureEd25519 {
		cert.SignatureAlgorithm = x509.UnknownSignatureAlgorithm
	}
	return cert, nil
}

// parseWithMappedAddresses parses a copy of der in which one byte of each IPv4-mapped address is
// changed, and then restores these bytes. The result's addresses and raw fields are slices of the copy.
func parseWithMappedAddresses(der []byte) (*x509.Certificate, error) {
	const (
		tagIPAddress = "\x87"
		mappedPrefix = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff"
	)
	der = bytes.Clone(der)
	for _, value := range extensionsWithAddresses(der) {
		for _, header := range []string{tagIPAddress + "\x10", tagIPAddress + "\x20"} { // an address, and one with its mask
			pattern := []byte(header + mappedPrefix)
			for rest := value; bytes.Contains(rest, pattern); {
				end := bytes.Index(rest, pattern) + len(pattern)
				last := &rest[end-1]
				*last = 0xfe
				defer func() { *last = 0xff }()
				rest = rest[end:]
			}
		}
	}
	return x509.ParseCertificate(der)
}

// extensionsWithAddresses returns the slices of a certificate that contain its alternative names and its
// name constraints. It returns nil for a malformed certificate.
func extensionsWithAddresses(der []byte) (values [][]byte) {
	var cert struct {
		TBS struct {
			Version                                           asn1.RawValue `asn1:"optional,explicit,tag:0"`
			Serial, Algorithm, Issuer, Validity, Subject, Key asn1.RawValue
			IssuerID                                          asn1.BitString `asn1:"optional,tag:1"`
			SubjectID                                         asn1.BitString `asn1:"optional,tag:2"`
			Extensions                                        []struct {
				ID       asn1.ObjectIdentifier
				Critical bool `asn1:"optional"`
				Value    asn1.RawValue
			} `asn1:"optional,explicit,tag:3"`
		}
	}
	if _, err := asn1.Unmarshal(der, &cert); err != nil {
		return nil
	}
	alternativeNames := asn1.ObjectIdentifier{2, 5, 29, 17}
	nameConstraints := asn1.ObjectIdentifier{2, 5, 29, 30}
	for _, extension := range cert.TBS.Extensions {
		if extension.ID.Equal(alternativeNames) || extension.ID.Equal(nameConstraints) {
			values = append(values, extension.Value.Bytes)
		}
	}
	return values
}

// FormatName is pkix.Name.String as in Go 1.26, which programs read in JSON and ceremonies store. It
// writes the value of an attribute without a short name, such as emailAddress, as hexadecimal DER.
func FormatName(name pkix.Name) string {
	name.Names = withEncodedValues(name.Names)
	name.ExtraNames = withEncodedValues(name.ExtraNames)
	return name.String()
}

func withEncodedValues(attributes []pkix.AttributeTypeAndValue) []pkix.AttributeTypeAndValue {
	// These arcs below 2.5.4 are CN, SERIALNUMBER, C, L, ST, STREET, O, OU and POSTALCODE.
	shortNames := []int{3, 5, 6, 7, 8, 9, 10, 11, 17}
	attributes = slices.Clone(attributes)
	for i, a := range attributes {
		if len(a.Type) == 4 && slices.Equal(a.Type[:3], []int{2, 5, 4}) && slices.Contains(shortNames, a.Type[3]) {
			continue
		}
		if der, err := asn1.Marshal(a.Value); err == nil {
			attributes[i].Value = asn1.RawValue{FullBytes: der}
		}
	}
	return attributes
}
