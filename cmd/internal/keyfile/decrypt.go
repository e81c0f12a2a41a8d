package keyfile

import (
	"crypto"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/asn1"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"filippo.io/mldsa"
	"github.com/youmark/pkcs8"
	"golang.org/x/crypto/nacl/secretbox"
	"golang.org/x/crypto/scrypt"
	"golang.org/x/crypto/ssh"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// Commands that rewrite a file as encrypted PKCS#8.
const (
	convertPKCS12 = "openssl pkcs12 -legacy -in FILE -aes256 -out key.pem"
	convertPEM    = "openssl pkey -provider legacy -provider default -in FILE -aes256 -out key.pem"
)

func unreadable(name string, err error, convert string) error {
	return &userinput.Error{Name: name, Cause: fmt.Sprintf("cannot be read (%.120v)", err), Remedy: "convert it with `" + convert + "`"}
}

func fileOf(name string, key crypto.PrivateKey, certificates ...*x509.Certificate) (File, error) {
	switch key := key.(type) {
	case *ed25519.PrivateKey:
		return File{*key, certificates}, nil
	case crypto.Signer:
		return File{key, certificates}, nil
	}
	return File{}, &userinput.Error{Name: name, Cause: "contains an unsupported key", Remedy: "it must be RSA, ECDSA or Ed25519"}
}

func pkcs12Decoder(name string, der []byte) decoder {
	return func(password string) (File, error) {
		key, first, rest, err := pkcs12.DecodeChain(der, password)
		switch {
		case err == nil:
			return fileOf(name, key, append([]*x509.Certificate{first}, rest...)...)
		// The library has no sentinel errors for these cases.
		case strings.Contains(err.Error(), "private key missing"):
			return File{}, &userinput.Error{Name: name, Cause: "contains no private key", Remedy: "export it again with the key included"}
		case strings.Contains(err.Error(), "exactly one key bag"):
			return File{}, &userinput.Error{Name: name, Cause: "contains more than one private key", Remedy: "export one of them, for example with `keytool -importkeystore -srcalias ALIAS`"}
		case lacksMAC(der): // the library then accepts only the empty password
			return File{}, unreadable(name, errors.New("it has no MAC"), convertPKCS12)
		case errors.Is(err, pkcs12.ErrIncorrectPassword), errors.Is(err, pkcs12.ErrDecryption):
			return File{}, errPassword
		}
		return File{}, unreadable(name, err, convertPKCS12)
	}
}

// lacksMAC reports whether a PKCS#12 file omits its optional third field (RFC 7292 section 4).
func lacksMAC(der []byte) bool {
	var fields []asn1.RawValue
	_, err := asn1.Unmarshal(der, &fields)
	return err == nil && len(fields) == 2
}

func init() {
	for _, c := range []pkcs8.Cipher{pkcs8.AES128CBC, pkcs8.AES192CBC, pkcs8.AES256CBC, pkcs8.TripleDESCBC} {
		pkcs8.RegisterCipher(c.OID(), func() pkcs8.Cipher { return checkedCipher{c} })
	}
}

// checkedCipher returns a *userinput.Error for a key that was decrypted but cannot be used. Package
// pkcs8 would report that as a wrong password.
type checkedCipher struct{ pkcs8.Cipher }

func (c checkedCipher) Decrypt(secret, iv, ciphertext []byte) ([]byte, error) {
	plaintext, err := c.Cipher.Decrypt(secret, iv, ciphertext)
	var unpadded asn1.RawValue
	if _, invalid := asn1.Unmarshal(plaintext, &unpadded); err == nil && invalid == nil && userinput.IsPrivateKeyDER(plaintext) {
		var key crypto.Signer
		if key, err = userinput.PrivateKey("", unpadded.FullBytes); err == nil {
			if key, ok := key.(*mldsa.PrivateKey); ok {
				return nil, decryptedMLDSA{key}
			}
		}
	}
	return plaintext, err
}

// decryptedMLDSA carries a key out of package pkcs8, which cannot parse it.
type decryptedMLDSA struct{ key *mldsa.PrivateKey }

func (decryptedMLDSA) Error() string { return "the key is an ML-DSA key" }

func pkcs8Decoder(name string, der []byte) decoder {
	return func(password string) (File, error) {
		if password == "" {
			return File{}, errPassword
		}
		key, _, err := pkcs8.ParsePrivateKey(der, []byte(password))
		if found, ok := errors.AsType[decryptedMLDSA](err); ok {
			return File{Key: found.key}, nil
		}
		switch unusable, decrypted := errors.AsType[*userinput.Error](err); {
		case err == nil:
			return fileOf(name, key)
		case decrypted:
			unusable.Name = name
			return File{}, unusable
		case strings.Contains(err.Error(), "incorrect password"): // the library has no sentinel error
			return File{}, errPassword
		}
		return File{}, unreadable(name, err, convertPEM)
	}
}

func openSSHDecoder(name string, block userinput.Block) decoder {
	return func(password string) (File, error) {
		text := pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.DER})
		defer clear(text)
		key, err := ssh.ParseRawPrivateKey(text)
		if _, encrypted := errors.AsType[*ssh.PassphraseMissingError](err); encrypted {
			if password == "" {
				return File{}, errPassword
			}
			key, err = ssh.ParseRawPrivateKeyWithPassphrase(text, []byte(password))
		}
		switch {
		case err == nil:
			return fileOf(name, key)
		case errors.Is(err, x509.IncorrectPasswordError):
			return File{}, errPassword
		}
		return File{}, unreadable(name, err, "ssh-keygen -p -a 16 -Z aes256-ctr -f FILE")
	}
}

var dekInfo = regexp.MustCompile(`DEK-Info: *([\w-]+,[[:xdigit:]]+)`)

// legacyCipher returns the DEK-Info header of an RFC 1423 encrypted key, or "".
func legacyCipher(name string, data []byte) string {
	if text, err := userinput.Text(name, data); err == nil {
		data = []byte(text)
	}
	if m := dekInfo.FindSubmatch(data); m != nil {
		return strings.ToUpper(string(m[1]))
	}
	return ""
}

func legacyPEMDecoder(name string, block userinput.Block, cipher string) decoder {
	return func(password string) (File, error) {
		//lint:ignore SA1019 The format is deprecated, but existing CA keys use it.
		der, err := x509.DecryptPEMBlock(&pem.Block{Headers: map[string]string{"DEK-Info": cipher}, Bytes: block.DER}, []byte(password)) //nolint:staticcheck // see above
		if err != nil && !errors.Is(err, x509.IncorrectPasswordError) {
			return File{}, unreadable(name, err, convertPEM)
		}
		defer clear(der)
		// The format has no integrity check: a wrong password can yield valid padding.
		if !userinput.IsPrivateKeyDER(der) {
			return File{}, errPassword
		}
		key, err := userinput.PrivateKey(name, der)
		return File{Key: key}, err
	}
}

type cosignBox struct {
	KDF struct {
		Name   string
		Params struct{ N, R, P int }
		Salt   []byte
	}
	Cipher struct {
		Name  string
		Nonce []byte
	}
	Ciphertext []byte
}

// cosignDecoder reads the output of `cosign generate-key-pair`: PKCS#8 in a NaCl secretbox.
func cosignDecoder(name string, body []byte) (decoder, error) {
	const keySize, nonceSize = 32, 24
	var box cosignBox
	if json.Unmarshal(body, &box) != nil || box.KDF.Name != "scrypt" || box.Cipher.Name != "nacl/secretbox" || len(box.Cipher.Nonce) != nonceSize {
		return nil, damaged(name)
	}
	params := box.KDF.Params
	if !parseLimits.scryptAffordable(params.N, params.R, params.P) {
		return nil, tooCostly(name)
	}
	return func(password string) (File, error) {
		secret, err := scrypt.Key([]byte(password), box.KDF.Salt, params.N, params.R, params.P, keySize)
		if err != nil {
			return File{}, damaged(name)
		}
		defer clear(secret)
		der, ok := secretbox.Open(nil, box.Ciphertext, (*[nonceSize]byte)(box.Cipher.Nonce), (*[keySize]byte)(secret))
		if !ok {
			return File{}, errPassword
		}
		defer clear(der)
		key, err := userinput.PrivateKey(name, der)
		return File{Key: key}, err
	}, nil
}
