package awskms

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/x509"
	"encoding/asn1"
	"fmt"
	"sync"
	"time"

	kwp "github.com/tink-crypto/tink-go/v2/kwp/subtle"
)

// sharedWrappingKey serves all imports unless fakeKMS.uniqueWrappingKeys is set, to save time.
var sharedWrappingKey = sync.OnceValues(newWrappingKey)

func newWrappingKey() (*rsa.PrivateKey, error) { return rsa.GenerateKey(rand.Reader, 3072) }

type fakeToken struct {
	wrappingKey *rsa.PrivateKey
	expires     time.Time
}

func (f *fakeKMS) getParametersForImport(in fakeRequest, k *fakeKey) fakeResponse {
	if k.origin != "EXTERNAL" {
		return failure("UnsupportedOperationException")
	}
	if in.KeyID != k.arn || in.WrappingAlgorithm != "RSA_AES_KEY_WRAP_SHA_1" || in.WrappingKeySpec != "RSA_3072" {
		return failure("ValidationException")
	}
	generate := sharedWrappingKey
	if f.uniqueWrappingKeys {
		generate = newWrappingKey
	}
	wrappingKey, err := generate()
	if err != nil {
		f.t.Error(err)
		return failure("KMSInternalException")
	}
	token, expires := rand.Text(), f.clock.Add(24*time.Hour)
	k.tokens[token] = fakeToken{wrappingKey, expires}
	return fakeResponse{"KeyId": k.arn, "ImportToken": []byte(token), "ParametersValidTo": expires.Unix(),
		"PublicKey": f.spki(&fakeKey{signer: wrappingKey})}
}

// importKeyMaterial does not use package envelope, so that it checks the format independently.
func (f *fakeKMS) importKeyMaterial(in fakeRequest, k *fakeKey) fakeResponse {
	token, known := k.tokens[string(in.ImportToken)]
	sealed := in.EncryptedKeyMaterial
	switch {
	case in.KeyID != k.arn, len(sealed) == 0, len(sealed) > 6144,
		in.ExpirationModel != "KEY_MATERIAL_DOES_NOT_EXPIRE", in.ValidTo != 0, in.ImportType != "":
		return failure("ValidationException")
	case k.origin != "EXTERNAL":
		return failure("UnsupportedOperationException")
	case k.state != "PendingImport" && k.state != "Enabled":
		return failure("KMSInvalidStateException")
	case !known:
		return failure("InvalidImportTokenException")
	case !f.clock.Before(token.expires):
		return failure("ExpiredImportTokenException")
	}
	material, err := unwrapMaterial(token.wrappingKey, sealed)
	if err != nil {
		return failure("InvalidCiphertextException")
	}
	signer, spec := parseMaterial(material)
	if spec != k.spec || (k.material != nil && !bytes.Equal(k.material, material)) {
		return failure("IncorrectKeyMaterialException")
	}
	if k.material == nil {
		k.importVisible = f.clock.Add(f.delay)
	}
	k.signer, k.material, k.state = signer, material, "Enabled"
	return fakeResponse{"KeyId": k.arn}
}

func unwrapMaterial(wrappingKey *rsa.PrivateKey, sealed []byte) ([]byte, error) {
	n := min(wrappingKey.Size(), len(sealed))
	aesKey, err := rsa.DecryptOAEP(sha1.New(), nil, wrappingKey, sealed[:n], nil)
	if err != nil || len(aesKey) != 32 {
		return nil, rsa.ErrDecryption
	}
	cipher, err := kwp.NewKWP(aesKey)
	if err != nil {
		return nil, err
	}
	return cipher.Unwrap(sealed[n:])
}

// parseMaterial returns a PKCS #8 private key with its KMS key spec, which is "" if it is invalid.
func parseMaterial(material []byte) (crypto.Signer, string) {
	if rest, err := asn1.Unmarshal(material, new(asn1.RawValue)); err != nil || len(rest) > 0 {
		return nil, ""
	}
	parsed, _ := x509.ParsePKCS8PrivateKey(material) // nil if it is invalid
	switch key := parsed.(type) {
	case *ecdsa.PrivateKey:
		return key, fmt.Sprint("ECC_NIST_P", key.Params().BitSize)
	case *rsa.PrivateKey:
		if len(key.Primes) == 2 {
			return key, fmt.Sprint("RSA_", key.N.BitLen())
		}
	}
	return nil, ""
}

// billedImports counts the keys for imported material that are not pending deletion.
func (f *fakeKMS) billedImports() (n int) {
	f.change(func() {
		for _, k := range f.keys {
			if k.origin == "EXTERNAL" && k.state != "PendingDeletion" {
				n++
			}
		}
	})
	return n
}
