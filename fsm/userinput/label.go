package userinput

import (
	"bytes"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Labels of PEM blocks.
const (
	labelCertificate = "CERTIFICATE"
	labelRequest     = "CERTIFICATE REQUEST"
	labelCRL         = "X509 CRL"
	labelPublic      = "PUBLIC KEY"
	labelPrivate     = "PRIVATE KEY"
	labelEncrypted   = "ENCRYPTED PRIVATE KEY"
	labelPKCS7       = "PKCS7"
	labelPKCS12      = "PKCS12"
)

// labelOf returns the PEM label that fits a DER value.
func labelOf(der []byte) string {
	if isCertificate(der) {
		return labelCertificate
	}
	if isRequest(der) {
		return labelRequest
	}
	if isCRL(der) {
		return labelCRL
	}
	if isPublicKey(der) {
		return labelPublic
	}
	if IsPrivateKeyDER(der) {
		return labelPrivate
	}
	return containerLabel(der)
}

// isCertificate recognizes a certificate by its first fields, so that the reason is reported if
// x509.ParseCertificate rejects it.
func isCertificate(der []byte) bool {
	var cert struct {
		TBS struct {
			Version                   int `asn1:"optional,explicit,tag:0"`
			Serial, Algorithm, Issuer asn1.RawValue
			Validity                  struct{ NotBefore, NotAfter time.Time }
		}
	}
	_, err := asn1.Unmarshal(der, &cert)
	return err == nil
}

// isPublicKey recognizes a SubjectPublicKeyInfo of any algorithm.
func isPublicKey(der []byte) bool {
	var key struct {
		Algorithm pkix.AlgorithmIdentifier
		Bits      asn1.BitString
	}
	_, err := asn1.Unmarshal(der, &key)
	return err == nil
}

// IsPrivateKeyDER reports whether der begins with an unencrypted private key of any algorithm.
func IsPrivateKeyDER(der []byte) bool {
	var key struct {
		Version int
		First   asn1.RawValue
	}
	_, err := asn1.Unmarshal(der, &key)
	return err == nil && (key.Version == 0 || key.Version == 1)
}

// isRequest recognizes a CSR by its first fields. x509.ParseCertificateRequest rejects some that
// OpenSSL accepts.
func isRequest(der []byte) bool {
	var request struct {
		TBS struct {
			Version      int
			Subject, Key asn1.RawValue
		}
		Algorithm asn1.RawValue
		Signature asn1.BitString
	}
	var key struct {
		Algorithm asn1.RawValue
		Bits      asn1.BitString
	}
	if rest, err := asn1.Unmarshal(der, &request); err != nil || len(rest) > 0 {
		return false
	}
	_, err := asn1.Unmarshal(request.TBS.Key.FullBytes, &key)
	return err == nil
}

// isCRL recognizes a CRL by its first fields. x509.ParseRevocationList rejects version 1.
func isCRL(der []byte) bool { return crlVersion(der) != 0 }

// crlVersion returns the version of a CRL, counted from 1, or 0 if der is not a CRL.
func crlVersion(der []byte) int {
	var list struct {
		TBS struct {
			Version           int `asn1:"optional"`
			Algorithm, Issuer asn1.RawValue
			ThisUpdate        time.Time
		}
	}
	if _, err := asn1.Unmarshal(der, &list); err != nil {
		return 0
	}
	return list.TBS.Version + 1
}

// containerLabel recognizes encrypted keys and the containers of Microsoft's tools by their
// first fields.
func containerLabel(der []byte) string {
	var outer, first asn1.RawValue
	if _, err := asn1.Unmarshal(der, &outer); err != nil {
		return ""
	}
	rest, err := asn1.Unmarshal(outer.Bytes, &first)
	if err != nil {
		return ""
	}
	var kind asn1.ObjectIdentifier
	_, err = asn1.Unmarshal(first.FullBytes, &kind)
	switch {
	case err == nil && kind.Equal(signedData):
		return labelPKCS7
	case first.Tag == asn1.TagInteger && bytes.Equal(first.Bytes, []byte{3}):
		return labelPKCS12
	case first.Tag == asn1.TagSequence && len(rest) > 0 && rest[0] == asn1.TagOctetString:
		return labelEncrypted
	}
	return ""
}

// is reports whether a block has the label, in any of its spellings.
func (b Block) is(label string) bool {
	switch b.Type {
	case "X509 CERTIFICATE", "TRUSTED CERTIFICATE":
		return label == labelCertificate
	case "NEW CERTIFICATE REQUEST":
		return label == labelRequest
	case "CRL":
		return label == labelCRL
	}
	return b.Type == label
}

// isPrivateKey reports whether a block is a private key of any kind, encrypted or not.
func (b Block) isPrivateKey() bool { return strings.HasSuffix(b.Type, labelPrivate) }

// content returns the DER of a block, without the settings that openssl adds to a TRUSTED
// CERTIFICATE.
func (b Block) content() []byte {
	var v asn1.RawValue
	if _, err := asn1.Unmarshal(b.DER, &v); err != nil || b.Type != "TRUSTED CERTIFICATE" {
		return b.DER
	}
	return v.FullBytes
}

// without returns an error that says what a file lacks and what it contains instead.
func without(name string, blocks []Block, wanted string) error {
	e := &Error{Name: name, Cause: "holds no " + wanted}
	if len(blocks) == 0 {
		e.Remedy = "it is neither PEM nor DER"
		return e
	}
	var held []string
	for _, b := range blocks {
		if what := b.what(); !slices.Contains(held, what) {
			held = append(held, what)
		}
	}
	e.Cause += ", but " + strings.Join(held, " and ")
	if blocks[0].is(labelPKCS12) {
		e.Remedy = "take it apart: openssl pkcs12 -in FILE"
	}
	return e
}

// what describes the content of a block, with its article.
func (b Block) what() string {
	switch {
	case b.is(labelCertificate):
		return "a certificate"
	case b.is(labelRequest):
		return "a certificate request"
	case b.is(labelCRL):
		return "a CRL"
	case b.is(labelPKCS7):
		return "a PKCS#7 container (.p7b)"
	case b.is(labelPKCS12):
		return "a PKCS#12 container (.p12, .pfx)"
	case b.Type == labelEncrypted, b.encrypted:
		return "an encrypted private key"
	case b.isPrivateKey():
		return "a private key"
	case strings.HasSuffix(b.Type, labelPublic):
		return "a public key"
	case b.Type == "":
		return "DER of another kind"
	}
	return fmt.Sprintf("a block of type %.40q", b.Type)
}
