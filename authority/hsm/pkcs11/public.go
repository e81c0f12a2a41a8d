//go:build cgo && !nopkcs11

package pkcs11

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"encoding/asn1"
	"fmt"
	"math/big"

	"filippo.io/mldsa"
	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
)

// keyType returns the CKA_KEY_TYPE of a key that hsm.ParseSPKI accepts.
func keyType(public crypto.PublicKey) uint {
	switch public.(type) {
	case *rsa.PublicKey:
		return pkcs11.CKK_RSA
	case ed25519.PublicKey:
		return ckkECEdwards
	case *mldsa.PublicKey:
		return ckkMLDSA
	}
	return pkcs11.CKK_EC
}

// sizeAttribute returns the modulus size or the curve of an RSA, ECDSA or Ed25519 key.
func sizeAttribute(public crypto.PublicKey) *pkcs11.Attribute {
	curve := oidEd25519
	switch key := public.(type) {
	case *rsa.PublicKey:
		return pkcs11.NewAttribute(pkcs11.CKA_MODULUS_BITS, key.N.BitLen())
	case *ecdsa.PublicKey:
		if curve = oidP256; key.Curve == elliptic.P384() {
			curve = oidP384
		}
	}
	return pkcs11.NewAttribute(pkcs11.CKA_EC_PARAMS, curve)
}

// publicAttributes returns the attributes that define a public key object.
func publicAttributes(public crypto.PublicKey) ([]*pkcs11.Attribute, error) {
	attributes := []*pkcs11.Attribute{
		pkcs11.NewAttribute(pkcs11.CKA_CLASS, pkcs11.CKO_PUBLIC_KEY),
		pkcs11.NewAttribute(pkcs11.CKA_KEY_TYPE, keyType(public)),
	}
	var point []byte
	var err error
	switch key := public.(type) {
	case *rsa.PublicKey:
		return append(attributes,
			pkcs11.NewAttribute(pkcs11.CKA_MODULUS, key.N.Bytes()),
			pkcs11.NewAttribute(pkcs11.CKA_PUBLIC_EXPONENT, big.NewInt(int64(key.E)).Bytes())), nil
	case ed25519.PublicKey:
		point = key
	case *ecdsa.PublicKey:
		if point, err = key.Bytes(); err != nil {
			return nil, err
		}
	default:
		return nil, fmt.Errorf("public key %T: %w", public, hsm.ErrUnsupported)
	}
	if point, err = asn1.Marshal(point); err != nil {
		return nil, err
	}
	return append(attributes, sizeAttribute(public), pkcs11.NewAttribute(pkcs11.CKA_EC_POINT, point)), nil
}
