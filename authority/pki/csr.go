package pki

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/crypto/cryptobyte"
	cbasn1 "golang.org/x/crypto/cryptobyte/asn1"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// MaxCSRBytes is the largest accepted certificate request. With an RSA-4096 key and a hundred
// names it has 6 KiB.
const MaxCSRBytes = 16 << 10

// Request is a certificate request whose proof of possession was verified.
type Request struct {
	Key        crypto.PublicKey
	KeyType    string // one of KeyTypes
	SPKI       []byte // DER SubjectPublicKeyInfo
	CommonName string
	Names      Names

	// The certificate gets only the parts that its profile allows.
	Subject          Subject // includes CommonName
	Policies         []string
	Extensions       []Extension       // all but subjectAltName
	BasicConstraints *BasicConstraints // nil if the request has none
	Attributes       []string          // OIDs of PKCS #10 attributes other than extension requests

	// required lists the parts without which the request must fail.
	required struct {
		subject  Subject
		policies []string
	}
}

// BasicConstraints is the value of the extension of that name.
type BasicConstraints struct {
	IsCA    bool `asn1:"optional"`
	PathLen int  `asn1:"optional,default:-1"` // -1 = unlimited
}

// Require adds subject attributes (TYPE=VALUE) and policy OIDs that the certificate must have.
// The attributes replace those of the same type.
func (r *Request) Require(subject, policies []string) error {
	if err := cmp.Or(lifecycle.CheckNames("subject attribute", subject), lifecycle.CheckNames("policy OID", policies), checkPolicies(policies)); err != nil {
		return err
	}
	var added Subject
	for _, text := range subject {
		a, err := parseAttribute(text)
		if err != nil {
			return err
		}
		added = append(added, a)
	}
	kept := slices.DeleteFunc(slices.Clone(r.Subject), func(old Attribute) bool {
		return slices.ContainsFunc(added, func(a Attribute) bool { return a.OID == old.OID })
	})
	if added.commonName() == "" && len(kept) == 1 && kept[0].isCommonName() {
		r.Subject = slices.Concat(added, kept) // the common name conventionally comes last
	} else {
		r.Subject = slices.Concat(kept, added)
	}
	r.CommonName, r.Policies = cmp.Or(added.commonName(), r.CommonName), slices.Concat(r.Policies, policies)
	r.required.subject, r.required.policies = added, policies
	return nil
}

// ErrRequest is wrapped by every refusal of a certificate request.
var ErrRequest = errors.New("certificate request")

// ParseCSR parses a PKCS#10 request (RFC 2986), DER or PEM, and checks its proof of possession.
func ParseCSR(b []byte) (*Request, error) { return parseCSR(b, true) }

// ParseCSRKey is ParseCSR for callers who give the names themselves. It ignores the
// subjectAltName, even if it is not valid.
func ParseCSRKey(b []byte) (*Request, error) { return parseCSR(b, false) }

func parseCSR(b []byte, withNames bool) (r *Request, err error) {
	defer func() {
		if err != nil {
			r, err = nil, fmt.Errorf("%w: %w", ErrRequest, err)
		}
	}()
	if len(b) == 0 || len(b) > MaxCSRBytes {
		return nil, fmt.Errorf("%d bytes: allowed are 1 to %d", len(b), MaxCSRBytes)
	}
	parts, err := splitCSR(b)
	if err != nil {
		if parts, err = findCSR(b); err != nil {
			return nil, err
		}
	}
	if r, err = verifyKey(parts.signed); err != nil {
		return nil, err
	}
	if r.Subject, err = parseSubject(parts.subject); err != nil {
		return nil, err
	}
	r.CommonName = r.Subject.commonName()
	return r, r.readAttributes(parts.attributes, withNames)
}

// csrParts is a request whose subject and attributes are not parsed yet.
type csrParts struct {
	signed              *x509.CertificateRequest // has only the key, the signature and the signed bytes
	subject, attributes cryptobyte.String
}

// splitCSR shows crypto/x509 a copy of the request without subject and attributes, because it
// rejects encodings of those that OpenSSL accepts and devices produce.
func splitCSR(der cryptobyte.String) (parts csrParts, err error) {
	var signature, tbs, info, spki cryptobyte.String
	ok := der.ReadASN1(&signature, cbasn1.SEQUENCE) && der.Empty() && signature.ReadASN1Element(&tbs, cbasn1.SEQUENCE)
	element, tagAttributes := tbs, cbasn1.Tag(0).ContextSpecific().Constructed()
	if !ok || !element.ReadASN1(&info, cbasn1.SEQUENCE) || !info.SkipASN1(cbasn1.INTEGER) || !info.ReadASN1(&parts.subject, cbasn1.SEQUENCE) ||
		!info.ReadASN1Element(&spki, cbasn1.SEQUENCE) || !info.ReadOptionalASN1(&parts.attributes, nil, tagAttributes) || !info.Empty() {
		return parts, errors.New("not a PKCS#10 request")
	}
	var b cryptobyte.Builder
	b.AddASN1(cbasn1.SEQUENCE, func(b *cryptobyte.Builder) {
		b.AddASN1(cbasn1.SEQUENCE, func(b *cryptobyte.Builder) {
			b.AddASN1Int64(0)
			addElement(b, cbasn1.SEQUENCE, nil)
			b.AddBytes(spki)
			addElement(b, tagAttributes, nil)
		})
		b.AddBytes(signature)
	})
	bare, err := b.Bytes()
	if err == nil {
		parts.signed, err = x509.ParseCertificateRequest(bare)
	}
	if err != nil {
		return parts, fmt.Errorf("not a PKCS#10 request: %w", err)
	}
	parts.signed.RawTBSCertificateRequest = tbs
	return parts, nil
}

func verifyKey(csr *x509.CertificateRequest) (r *Request, err error) {
	switch csr.SignatureAlgorithm {
	case x509.ECDSAWithSHA256, x509.ECDSAWithSHA384, x509.ECDSAWithSHA512, x509.PureEd25519, x509.SHA256WithRSA, x509.SHA384WithRSA,
		x509.SHA512WithRSA, x509.SHA256WithRSAPSS, x509.SHA384WithRSAPSS, x509.SHA512WithRSAPSS:
	case x509.UnknownSignatureAlgorithm:
		return nil, errors.New("its signature algorithm is not supported: use ECDSA, Ed25519 or RSA, with SHA-256 or better")
	default:
		return nil, fmt.Errorf("signed with %s: use SHA-256 or better", csr.SignatureAlgorithm)
	}
	r = &Request{Key: csr.PublicKey, SPKI: csr.RawSubjectPublicKeyInfo}
	if r.KeyType, err = KeyType(csr.PublicKey); err != nil {
		return nil, err
	}
	if err := canonicalKey(r); err != nil {
		return nil, err
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, fmt.Errorf("its signature does not verify with its own public key: whoever made it does not hold the private key")
	}
	return r, nil
}

// DecodeCSR returns the DER of a request that was sent as people save it, without verifying it. Errors
// call the input name.
func DecodeCSR(name string, b []byte) ([]byte, error) {
	if userinput.HoldsPrivateKey(b) {
		return nil, errors.New("a private key came with it: send the request alone, and make a new key, because this one has left its machine")
	}
	return userinput.Request(name, b)
}

func findCSR(b []byte) (csrParts, error) {
	der, err := DecodeCSR("what was sent", b)
	if err != nil {
		return csrParts{}, err
	}
	return splitCSR(der)
}

// canonicalKey refuses a public key with an unusual encoding, because the same key would
// have two hashes.
func canonicalKey(r *Request) error {
	spki, err := x509.MarshalPKIXPublicKey(r.Key)
	if err != nil {
		return fmt.Errorf("encode its public key: %w", err)
	}
	if !bytes.Equal(spki, r.SPKI) {
		return errors.New("its public key has an unusual encoding (compressed point, or odd parameters)")
	}
	return nil
}
