package userinput

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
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
		if err != nil {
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
		return strings.Contains(strings.ToUpper(string(b)), labelPrivate)
	}
	return slices.ContainsFunc(blocks, Block.isPrivateKey)
}

func parsePrivate(der []byte) (crypto.Signer, error) {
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
		key, err := x509.ParsePKIXPublicKey(block.DER)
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
