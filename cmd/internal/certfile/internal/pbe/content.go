package pbe

import (
	"bytes"
	"crypto"
	"crypto/aes"
	"crypto/cipher"
	"crypto/des"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"slices"

	"github.com/zmap/rc2"
)

const (
	oidPBES2  = "1.2.840.113549.1.5.13"
	saltBytes = 16
)

// A blockCipher is used in CBC mode.
type blockCipher struct {
	keyBytes int
	create   func(key []byte) (cipher.Block, error)
}

var (
	pbes2Ciphers = map[string]blockCipher{
		"2.16.840.1.101.3.4.1.2":  {16, aes.NewCipher},
		"2.16.840.1.101.3.4.1.22": {24, aes.NewCipher},
		"2.16.840.1.101.3.4.1.42": {32, aes.NewCipher},
	}
	// legacyCiphers are those of RFC 7292, appendix C.
	legacyCiphers = map[string]blockCipher{
		"1.2.840.113549.1.12.1.3": {24, des.NewTripleDESCipher},
		"1.2.840.113549.1.12.1.5": {16, rc2.NewCipher},
		"1.2.840.113549.1.12.1.6": {5, rc2.NewCipher},
	}
)

// legacyParams are the parameters of legacyCiphers.
type legacyParams struct {
	Salt       []byte
	Iterations int
}

// EncryptedContent is an EncryptedContentInfo of RFC 2315.
type EncryptedContent struct {
	Type       asn1.ObjectIdentifier
	Scheme     pkix.AlgorithmIdentifier
	Ciphertext []byte `asn1:"tag:0,optional"`
}

var errDecrypt = errors.New("cannot decrypt the certificates")

// Decrypt returns the plaintext. Verify the file's MAC first.
func (c *EncryptedContent) Decrypt(password string) ([]byte, error) {
	block, iv, err := c.cipher(password)
	if err != nil {
		return nil, err
	}
	text := slices.Clone(c.Ciphertext)
	if len(text) == 0 || len(text)%block.BlockSize() != 0 || len(iv) != block.BlockSize() {
		return nil, errDecrypt
	}
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(text, text)
	count := int(text[len(text)-1])
	if text, ok := bytes.CutSuffix(text, padding(count)); ok && count > 0 && count <= block.BlockSize() {
		return text, nil
	}
	return nil, errDecrypt
}

// Encrypt replaces the content. It keeps the scheme and its iteration count, with a new salt and IV.
func (c *EncryptedContent) Encrypt(plaintext []byte, password string) error {
	if err := c.randomize(); err != nil {
		return err
	}
	block, iv, err := c.cipher(password)
	if err != nil {
		return err
	}
	c.Ciphertext = slices.Concat(plaintext, padding(block.BlockSize()-len(plaintext)%block.BlockSize()))
	cipher.NewCBCEncrypter(block, iv).CryptBlocks(c.Ciphertext, c.Ciphertext)
	return nil
}

func padding(count int) []byte { return bytes.Repeat([]byte{byte(count)}, count) }

// randomize replaces the salt and the IV.
func (c *EncryptedContent) randomize() (err error) {
	der := &c.Scheme.Parameters.FullBytes
	if c.Scheme.Algorithm.String() == oidPBES2 {
		var params schemeParams
		if err := Unmarshal(*der, &params); err != nil {
			return err
		}
		params.KDF.Params.Salt = randomBytes(saltBytes)
		params.Scheme.Parameters = asn1.RawValue{Tag: asn1.TagOctetString, Bytes: randomBytes(aes.BlockSize)}
		*der, err = asn1.Marshal(params)
		return err
	}
	var params legacyParams
	if err := Unmarshal(*der, &params); err != nil {
		return err
	}
	params.Salt = randomBytes(max(len(params.Salt), 8)) // old readers may expect the same length
	*der, err = asn1.Marshal(params)
	return err
}

func (c *EncryptedContent) cipher(password string) (block cipher.Block, iv []byte, err error) {
	algorithm, der := c.Scheme.Algorithm, c.Scheme.Parameters.FullBytes
	if legacy, ok := legacyCiphers[algorithm.String()]; ok {
		var params legacyParams
		if err := Unmarshal(der, &params); err != nil {
			return nil, nil, err
		}
		block, err = legacy.create(pkcs12Key(crypto.SHA1, forCipher, password, params.Salt, params.Iterations, legacy.keyBytes))
		return block, pkcs12Key(crypto.SHA1, forIV, password, params.Salt, params.Iterations, des.BlockSize), err
	}
	if algorithm.String() != oidPBES2 {
		return nil, nil, unsupported(algorithm)
	}
	var params schemeParams
	if err := Unmarshal(der, &params); err != nil {
		return nil, nil, err
	}
	scheme, ok := pbes2Ciphers[params.Scheme.Algorithm.String()]
	if !ok {
		return nil, nil, unsupported(params.Scheme.Algorithm)
	}
	key, err := params.deriveKey(password, scheme.keyBytes)
	if err != nil {
		return nil, nil, err
	}
	block, err = scheme.create(key)
	return block, params.Scheme.Parameters.Bytes, err
}
