package p11kit

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Token is a key pair with its certificates.
type Token struct {
	Label  string
	Public crypto.PublicKey // *ecdsa.PublicKey or *rsa.PublicKey
	Chain  []*x509.Certificate

	// Sign signs a digest of the hash function h. The result is r and s one after the other, or an RSA signature.
	Sign func(ctx context.Context, h lifecycle.Hash, digest []byte) ([]byte, error)
}

// Classes, key types and attributes of PKCS #11 that are used here.
const (
	ckoCertificate, ckoPublicKey, ckoPrivateKey uint64 = 1, 2, 3
	ckkRSA, ckkEC                               uint64 = 0, 3

	ckaClass, ckaToken, ckaPrivate, ckaLabel              = 0, 1, 2, 3
	ckaValue, ckaCertificateType, ckaIssuer, ckaSerial    = 0x11, 0x80, 0x81, 0x82
	ckaTrusted, ckaCertificateCategory                    = 0x86, 0x87
	ckaKeyType, ckaSubject, ckaID, ckaSensitive           = 0x100, 0x101, 0x102, 0x103
	ckaEncrypt, ckaDecrypt, ckaWrap, ckaUnwrap            = 0x104, 0x105, 0x106, 0x107
	ckaSign, ckaSignRecover, ckaVerify, ckaVerifyRecover  = 0x108, 0x109, 0x10a, 0x10b
	ckaDerive, ckaModulus, ckaModulusBits, ckaExponent    = 0x10c, 0x120, 0x121, 0x122
	ckaExtractable, ckaLocal, ckaNeverExtractable         = 0x162, 0x163, 0x164
	ckaAlwaysSensitive, ckaKeyGenMechanism, ckaModifiable = 0x165, 0x166, 0x170
	ckaCopyable, ckaECParams, ckaECPoint                  = 0x171, 0x180, 0x181
	ckaAlwaysAuthenticate, ckaWrapWithTrusted             = 0x202, 0x210
)

// How the protocol writes the value of an attribute.
const (
	aBytes = iota
	aByte
	aULong
)

func valueOf(kind uint32) int {
	switch kind {
	case ckaToken, ckaPrivate, ckaTrusted, ckaSensitive, ckaEncrypt, ckaDecrypt, ckaWrap, ckaUnwrap, ckaSign, ckaSignRecover, ckaVerify, ckaVerifyRecover,
		ckaDerive, ckaExtractable, ckaLocal, ckaNeverExtractable, ckaAlwaysSensitive, ckaModifiable, ckaCopyable, ckaAlwaysAuthenticate, ckaWrapWithTrusted:
		return aByte
	case ckaClass, ckaCertificateType, ckaCertificateCategory, ckaKeyType, ckaModulusBits, ckaKeyGenMechanism:
		return aULong
	}
	return aBytes
}

// object is one object of a token. Its handle is its place, counted from 1.
type object map[uint32]any

// objects lists the private key, the public key and the certificates, the key's own first.
func (t *Token) objects() ([]object, error) {
	spki, err := x509.MarshalPKIXPublicKey(t.Public)
	if err != nil {
		return nil, fmt.Errorf("encode the public key: %w", err)
	}
	id := sha256.Sum256(spki)
	key := object{ckaToken: byte(1), ckaPrivate: byte(0), ckaLabel: []byte(t.Label), ckaID: id[:20], ckaModifiable: byte(0), ckaLocal: byte(1), ckaDerive: byte(0)}
	if len(t.Chain) > 0 {
		key[ckaSubject] = t.Chain[0].RawSubject
	}
	switch p := t.Public.(type) {
	case *ecdsa.PublicKey:
		point, err := p.Bytes()
		if err != nil {
			return nil, fmt.Errorf("encode the public key: %w", err)
		}
		if key[ckaECPoint], err = asn1.Marshal(point); err != nil {
			return nil, fmt.Errorf("encode the public key: %w", err)
		}
		curve := asn1.ObjectIdentifier{1, 2, 840, 10045, 3, 1, 7}
		if p.Curve.Params().BitSize == 384 {
			curve = asn1.ObjectIdentifier{1, 3, 132, 0, 34}
		}
		if key[ckaECParams], err = asn1.Marshal(curve); err != nil {
			return nil, fmt.Errorf("encode the curve: %w", err)
		}
		key[ckaKeyType] = ckkEC
	case *rsa.PublicKey:
		key[ckaKeyType], key[ckaModulus], key[ckaExponent], key[ckaModulusBits] = ckkRSA, p.N.Bytes(), big.NewInt(int64(p.E)).Bytes(), uint64(p.N.BitLen())
	default:
		return nil, errors.New("only ECDSA and RSA keys are served")
	}
	private, public := object{ckaClass: ckoPrivateKey, ckaSign: byte(1), ckaSignRecover: byte(0), ckaDecrypt: byte(0), ckaUnwrap: byte(0), ckaSensitive: byte(1),
		ckaExtractable: byte(0), ckaNeverExtractable: byte(1), ckaAlwaysSensitive: byte(1), ckaAlwaysAuthenticate: byte(0), ckaWrapWithTrusted: byte(0)},
		object{ckaClass: ckoPublicKey, ckaVerify: byte(1), ckaVerifyRecover: byte(0), ckaEncrypt: byte(0), ckaWrap: byte(0)}
	for kind, v := range key {
		public[kind] = v
		if kind != ckaModulusBits && kind != ckaECPoint {
			private[kind] = v
		}
	}
	all := []object{private, public}
	for i, c := range t.Chain {
		serial, err := asn1.Marshal(c.SerialNumber)
		if err != nil {
			return nil, fmt.Errorf("encode a serial number: %w", err)
		}
		label, own := t.Label, id[:20]
		if i > 0 {
			sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
			label, own = c.Subject.CommonName, sum[:20]
		}
		all = append(all, object{ckaClass: ckoCertificate, ckaToken: byte(1), ckaPrivate: byte(0), ckaModifiable: byte(0), ckaLabel: []byte(label), ckaID: own, ckaTrusted: byte(0),
			ckaCertificateType: uint64(0), ckaCertificateCategory: uint64(0), ckaValue: c.Raw, ckaSubject: c.RawSubject, ckaIssuer: c.RawIssuer, ckaSerial: serial})
	}
	return all, nil
}

func (o object) matches(template []attribute) bool {
	for _, a := range template {
		want, isBytes := a.value.([]byte)
		have, ok := o[a.kind]
		if b, _ := have.([]byte); !ok || isBytes && !bytes.Equal(b, want) || !isBytes && have != a.value {
			return false
		}
	}
	return true
}

// bits returns the size of the RSA modulus or the curve.
func (t *Token) bits() int {
	switch p := t.Public.(type) {
	case *rsa.PublicKey:
		return p.N.BitLen()
	case *ecdsa.PublicKey:
		return p.Params().BitSize
	}
	return 0
}
