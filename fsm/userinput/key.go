package userinput

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"slices"
	"strings"

	pqx509 "filippo.io/mldsa/x509"
)

// PrivateKey returns the only private key of a file that can sign. It may be PKCS#8, SEC 1 or
// PKCS#1, in PEM or DER, and the file may also contain parameters or certificates.
func PrivateKey(name string, b []byte) (crypto.Signer, error) {
	blocks, err := Blocks(name, b)
	if err != nil {
		return nil, err
	}
	var found crypto.Signer
	for _, block := range blocks {
		if !block.isPrivateKey() {
			continue
		}
		if err := unreadable(name, block); err != nil {
			return nil, err
		}
		key, err := parsePrivate(block.DER)
		if invalid, ok := errors.AsType[mldsaError](err); ok {
			return nil, &Error{Name: name, Line: block.Line, Cause: "holds an ML-DSA key " + string(invalid),
				Remedy: "use the file that has the key's seed, which openssl genpkey writes by default"}
		} else if err != nil {
			if kind := unsupportedKeyType(block.DER); kind != "" {
				return nil, &Error{Name: name, Line: block.Line, Cause: "holds a private key of the unsupported type " + kind, Remedy: "it has to be plain RSA, ECDSA on a NIST curve, Ed25519 or ML-DSA"}
			}
			return nil, &Error{Name: name, Line: block.Line, Cause: "begins a private key that cannot be read", Remedy: "it has to be RSA, ECDSA or Ed25519, in PKCS#8, SEC 1 or PKCS#1 form"}
		}
		if found != nil && !samePublic(found.Public(), key.Public()) {
			return nil, &Error{Name: name, Line: block.Line, Cause: "begins a second private key", Remedy: "keep each in a file of its own"}
		}
		found = key
	}
	if found == nil {
		return nil, without(name, blocks, "private key")
	}
	return found, nil
}

// keyTypes describes key algorithms and curves by OID. It has "" for those that crypto/x509 reads.
var keyTypes = map[string]string{
	"1.2.840.113549.1.1.1": "", "1.3.101.112": "", "1.3.132.0.33": "", "1.2.840.10045.3.1.7": "", "1.3.132.0.34": "", "1.3.132.0.35": "",
	"1.2.840.113549.1.1.10": "RSA-PSS", "1.2.840.10040.4.1": "DSA", "1.3.101.110": "X25519", "1.3.101.111": "X448", "1.3.101.113": "Ed448",
	"1.3.36.3.3.2.8.1.1.7": "brainpoolP256r1", "1.3.36.3.3.2.8.1.1.11": "brainpoolP384r1", "1.3.36.3.3.2.8.1.1.13": "brainpoolP512r1",
	"2.16.840.1.101.3.4.3.32": "HashML-DSA", "2.16.840.1.101.3.4.3.33": "HashML-DSA", "2.16.840.1.101.3.4.3.34": "HashML-DSA",
	"1.3.132.0.10": "secp256k1", "1.2.156.10197.1.301": "SM2",
}

// unsupportedKeyType describes the algorithm or curve of a PKCS#8 or SEC 1 key. It returns "" if
// that is not why the key cannot be read.
func unsupportedKeyType(der []byte) string {
	var pkcs8 struct {
		Version   int
		Algorithm pkix.AlgorithmIdentifier
	}
	var sec1 struct {
		Version int
		Key     []byte
		Curve   asn1.RawValue `asn1:"explicit,tag:0"`
	}
	var oid asn1.ObjectIdentifier
	var curve []byte
	if _, err := asn1.Unmarshal(der, &pkcs8); err == nil {
		if oid = pkcs8.Algorithm.Algorithm; oid.String() == "1.2.840.10045.2.1" { // id-ecPublicKey
			curve = pkcs8.Algorithm.Parameters.FullBytes
		}
	} else if _, err := asn1.Unmarshal(der, &sec1); err == nil {
		curve = sec1.Curve.Bytes
	}
	if len(curve) > 0 {
		if _, err := asn1.Unmarshal(curve, &oid); err != nil {
			return "EC with explicit curve parameters"
		}
	}
	if kind, known := keyTypes[oid.String()]; known {
		return kind
	}
	return oid.String()
}

// unreadable refuses encrypted keys and keys in OpenSSH's own format.
func unreadable(name string, b Block) error {
	switch {
	case b.encrypted, b.Type == labelEncrypted:
		return &Error{Name: name, Line: b.Line, Cause: "holds a private key that is encrypted", Remedy: "decrypt it into a file that only you can read: openssl pkey -in FILE -out NEW"}
	case b.Type == "OPENSSH PRIVATE KEY" && bytes.Contains(b.DER, []byte("ssh-ed25519")): // the type is never encrypted
		return &Error{Name: name, Line: b.Line, Cause: "holds an Ed25519 key in OpenSSH format, which not every ssh-keygen can convert",
			Remedy: "use a PKCS#8 key; to generate one: openssl genpkey -algorithm ed25519 -out NEW"}
	case b.Type == "OPENSSH PRIVATE KEY":
		return &Error{Name: name, Line: b.Line, Cause: "holds a private key in OpenSSH's own form", Remedy: "convert a copy of it: ssh-keygen -p -m PKCS8 -f COPY"}
	}
	return nil
}

// HoldsPrivateKey reports whether a file contains a private key, even a damaged one.
func HoldsPrivateKey(b []byte) bool {
	blocks, err := Blocks("", b)
	if err != nil {
		withoutNULs := strings.ReplaceAll(string(b), "\x00", "") // the label may be in UTF-16
		return strings.Contains(strings.ToUpper(withoutNULs), labelPrivate)
	}
	return slices.ContainsFunc(blocks, Block.isPrivateKey)
}

func parsePrivate(der []byte) (crypto.Signer, error) {
	if key, err := parseMLDSA(der); !errors.Is(err, errNotMLDSA) {
		return key, err
	}
	parsed, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		if parsed, err = x509.ParseECPrivateKey(der); err != nil {
			if parsed, err = x509.ParsePKCS1PrivateKey(der); err != nil {
				return nil, err
			}
		}
	}
	key, ok := parsed.(crypto.Signer)
	if !ok {
		return nil, errors.New("no key that signs")
	}
	return key, nil
}

// PublicKey returns the only public key of a file: SubjectPublicKeyInfo or PKCS#1, in PEM or
// DER.
func PublicKey(name string, b []byte) (crypto.PublicKey, error) {
	blocks, err := Blocks(name, b)
	if err != nil {
		return nil, err
	}
	var found crypto.PublicKey
	for _, block := range blocks {
		if !strings.HasSuffix(block.Type, labelPublic) {
			continue
		}
		key, err := pqx509.ParsePKIXPublicKey(block.DER)
		if err != nil {
			if key, err = x509.ParsePKCS1PublicKey(block.DER); err != nil {
				return nil, &Error{Name: name, Line: block.Line, Cause: "begins a public key that cannot be read", Remedy: "it has to be RSA, ECDSA or Ed25519"}
			}
		}
		if found != nil && !samePublic(found, key) {
			return nil, &Error{Name: name, Line: block.Line, Cause: "begins a second public key", Remedy: "keep each in a file of its own"}
		}
		found = key
	}
	if found == nil {
		return nil, without(name, blocks, "public key")
	}
	return found, nil
}
