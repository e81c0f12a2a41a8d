package envelope

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"math/big"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	kwp "github.com/tink-crypto/tink-go/v2/kwp/subtle"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

var testKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

func sealTestKey(t testing.TB) (*rsa.PrivateKey, []byte) {
	t.Helper()
	recipient, err := rsa.GenerateKey(rand.Reader, MinRecipientBits)
	if err != nil {
		t.Fatal(err)
	}
	spki, err := x509.MarshalPKIXPublicKey(recipient.Public())
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := Seal(spki, testKey)
	if err != nil {
		t.Fatal(err)
	}
	return recipient, sealed
}

func TestOpenSSLOpensEnvelope(t *testing.T) {
	recipient, sealed := sealTestKey(t)
	file := filepath.Join(t.TempDir(), "recipient.der")
	if err := os.WriteFile(file, x509.MarshalPKCS1PrivateKey(recipient), 0o600); err != nil {
		t.Fatal(err)
	}
	openssl := func(input []byte, args ...string) []byte {
		in := filepath.Join(t.TempDir(), "input") // OpenSSL 3.6 does not unwrap a key from a pipe
		if err := os.WriteFile(in, input, 0o600); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command(testenv.Tool(t, "openssl"), append(args, "-in", in)...)
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	aesKey := openssl(sealed[:recipient.Size()], "pkeyutl", "-decrypt", "-inkey", file, "-keyform", "der", "-pkeyopt", "rsa_padding_mode:oaep")
	pkcs8 := openssl(sealed[recipient.Size():], "enc", "-d", "-id-aes256-wrap-pad", "-iv", "A65959A6", "-K", hex.EncodeToString(aesKey))
	if key, err := x509.ParsePKCS8PrivateKey(pkcs8); err != nil || !testKey.Equal(key) {
		t.Errorf("openssl decrypted a different key (%v)", err)
	}
}

func TestUnwrapAcceptsPaddedKey(t *testing.T) {
	pkcs8, err := x509.MarshalPKCS8PrivateKey(testKey)
	if err != nil {
		t.Fatal(err)
	}
	aesKey := make([]byte, 32)
	cipher, err := kwp.NewKWP(aesKey)
	if err != nil {
		t.Fatal(err)
	}
	wrapped, err := cipher.Wrap(append(pkcs8, 0, 0, 0, 0, 0))
	if err != nil {
		t.Fatal(err)
	}
	if key, err := Unwrap(aesKey, wrapped); err != nil || !testKey.Equal(key) {
		t.Errorf("Unwrap returned another key (%v)", err)
	}
}

func TestParseRecipientRejectsWeakKeys(t *testing.T) {
	modulus := func(bits int) *big.Int { return new(big.Int).SetBit(big.NewInt(1), bits-1, 1) }
	for name, key := range map[string]any{
		"not RSA":    testKey.Public(),
		"too small":  &rsa.PublicKey{N: modulus(1024), E: 65537},
		"too large":  &rsa.PublicKey{N: modulus(16384), E: 65537},
		"exponent 1": &rsa.PublicKey{N: modulus(3072), E: 1},
	} {
		spki, err := x509.MarshalPKIXPublicKey(key)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := ParseRecipient(spki); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func FuzzOpen(f *testing.F) {
	recipient, sealed := sealTestKey(f)
	f.Add(sealed)
	f.Add(sealed[:recipient.Size()])
	f.Add(sealed[:len(sealed)-kwpBlock])
	f.Fuzz(func(t *testing.T, input []byte) {
		key, err := Open(recipient, input)
		if intact := bytes.Equal(input, sealed); intact && !testKey.Equal(key) || !intact && !errors.Is(err, ErrOpen) {
			t.Errorf("Open = %v for an envelope with intact = %t", err, intact)
		}
	})
}
