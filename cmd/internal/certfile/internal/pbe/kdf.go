// Package pbe maps the password-based encryption and MAC parameters of a PKCS#12 file to ciphers and
// hash functions. go-pkcs12 supports the same schemes, but only rebuilds whole files from one key and
// its chain.
//
// The file sets the cost of key derivation, so the caller must have limited it.
package pbe

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/pbkdf2"
	"crypto/rand"
	_ "crypto/sha1" // for crypto.Hash.New
	_ "crypto/sha256"
	_ "crypto/sha512"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"unicode/utf16"
)

const oidPBKDF2 = "1.2.840.113549.1.5.12"

// maxKeyBytes is more than any cipher or MAC needs.
const maxKeyBytes = 128

// hmacHashes are the hash functions by the OID of their HMAC.
var hmacHashes = map[string]crypto.Hash{
	"1.2.840.113549.2.7":  crypto.SHA1,
	"1.2.840.113549.2.9":  crypto.SHA256,
	"1.2.840.113549.2.10": crypto.SHA384,
	"1.2.840.113549.2.11": crypto.SHA512,
}

// schemeParams are the parameters of PBES2 and PBMAC1 in RFC 8018.
type schemeParams struct {
	KDF struct {
		Algorithm asn1.ObjectIdentifier
		Params    struct {
			Salt       []byte
			Iterations int
			KeyLength  int                      `asn1:"optional"`
			PRF        pkix.AlgorithmIdentifier `asn1:"optional"`
		}
	}
	Scheme pkix.AlgorithmIdentifier
}

// deriveKey returns a key of size bytes, or of the length in the parameters if size is 0.
func (p *schemeParams) deriveKey(password string, size int) ([]byte, error) {
	kdf, hash := p.KDF.Params, crypto.SHA1
	if p.KDF.Algorithm.String() != oidPBKDF2 {
		return nil, unsupported(p.KDF.Algorithm)
	}
	if prf := kdf.PRF.Algorithm; prf != nil {
		if hash = hmacHashes[prf.String()]; hash == 0 {
			return nil, unsupported(prf)
		}
	}
	if size = cmp.Or(size, kdf.KeyLength); size <= 0 || size > maxKeyBytes {
		return nil, fmt.Errorf("invalid key length %d", size)
	}
	return pbkdf2.Key(hash.New, password, kdf.Salt, kdf.Iterations, size)
}

// A keyPurpose is the ID byte of RFC 7292, appendix B.3.
type keyPurpose byte

const (
	forCipher keyPurpose = 1
	forIV     keyPurpose = 2
	forMAC    keyPurpose = 3
)

// pkcs12Key derives size bytes as RFC 7292, appendix B.2 specifies.
func pkcs12Key(hash crypto.Hash, purpose keyPurpose, password string, salt []byte, iterations, size int) (key []byte) {
	var secret []byte
	for _, unit := range utf16.Encode([]rune(password + "\x00")) {
		secret = binary.BigEndian.AppendUint16(secret, unit)
	}
	h := hash.New()
	blockSize := h.BlockSize()
	fillBlocks := func(b []byte) []byte {
		return bytes.Repeat(b, blockSize)[:(len(b)+blockSize-1)/blockSize*blockSize]
	}
	input := slices.Concat(fillBlocks([]byte{byte(purpose)}), fillBlocks(salt), fillBlocks(secret))
	for len(key) < size {
		digest := slices.Clone(input)
		for range max(iterations, 1) {
			h.Reset()
			h.Write(digest)
			digest = h.Sum(digest[:0])
		}
		key = append(key, digest...)
		// Add the repeated digest, plus one, to each block of the salt and the password.
		for block := range slices.Chunk(input[blockSize:], blockSize) {
			carry := 1
			for i := range slices.Backward(block) {
				carry += int(block[i]) + int(digest[i%len(digest)])
				block[i], carry = byte(carry), carry>>8
			}
		}
	}
	return key[:size]
}

func randomBytes(size int) []byte {
	b := make([]byte, size)
	rand.Read(b) // never fails
	return b
}

func unsupported(algorithm asn1.ObjectIdentifier) error {
	return fmt.Errorf("unsupported algorithm %v", algorithm)
}

// Unmarshal is asn1.Unmarshal for a structure that nothing may follow.
func Unmarshal(der []byte, out any) error {
	rest, err := asn1.Unmarshal(der, out)
	if err == nil && len(rest) > 0 {
		return errors.New("data follows a PKCS#12 structure")
	}
	return err
}
