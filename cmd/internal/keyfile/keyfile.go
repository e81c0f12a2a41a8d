// Package keyfile reads a private key and its certificates from the files that other tools
// export: PEM or DER (PKCS#8, PKCS#1, SEC 1, OpenSSH) and PKCS#12, encrypted or not, and JWK.
//
// Only the command line uses it, so no node parses these formats or sees a password. Errors
// never contain key material or the password.
package keyfile

import (
	"bytes"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// MaxSize is the size limit of a key file in bytes.
const MaxSize = 1 << 20

// decryptTimeout bounds key derivation when checkCost cannot see its parameters, because they
// are themselves encrypted.
const decryptTimeout = 2 * time.Minute

// File is the content of a key file.
type File struct {
	Key          crypto.Signer
	Certificates []*x509.Certificate // in file order; see Chain
}

// PasswordFunc supplies the password. It is called at most once, and only for an encrypted
// file.
type PasswordFunc func() (string, error)

// decoder decodes one format. It returns errPassword if the password is missing or wrong.
type decoder func(password string) (File, error)

var errPassword = errors.New("wrong password")

// Parse reads the only private key in data. name is used in errors.
func Parse(ctx context.Context, name string, data []byte, password PasswordFunc) (File, error) {
	if err := rejectOtherFormats(name, data); err != nil {
		return File{}, err
	}
	if isJSON(name, data) {
		return parseJWK(name, data)
	}
	blocks, err := userinput.Blocks(name, data)
	if err != nil {
		return File{}, err
	}
	if len(blocks) == 0 && bytes.ContainsRune(data, '{') {
		return File{}, &userinput.Error{Name: name, Cause: "holds no private key", Remedy: `it is neither PEM nor DER; if it is a JWK, remove the text before the first "{"`}
	}
	decode, err := decoderFor(name, data, blocks)
	if err != nil {
		return File{}, err
	}
	file, err := run(ctx, name, decode, "")
	if errors.Is(err, errPassword) {
		var secret string
		if secret, err = password(); err != nil {
			return File{}, err
		}
		file, err = run(ctx, name, decode, secret)
	}
	if errors.Is(err, errPassword) {
		return File{}, &userinput.Error{Name: name, Cause: "cannot be decrypted", Remedy: "the password is wrong, or the file is damaged"}
	}
	if err == nil && hasCertificates(blocks) {
		file.Certificates, err = userinput.Certificates(name, data)
	}
	return file, err
}

func decoderFor(name string, data []byte, blocks []userinput.Block) (decoder, error) {
	var key userinput.Block
	for _, b := range blocks {
		if !strings.HasSuffix(b.Type, "PRIVATE KEY") && b.Type != "PKCS12" {
			continue
		}
		if key.DER != nil && !bytes.Equal(key.DER, b.DER) {
			return nil, &userinput.Error{Name: name, Cause: "contains more than one private key", Remedy: "put each key in its own file"}
		}
		key = b
	}
	switch key.Type {
	case "PKCS12":
		return pkcs12Decoder(name, key.DER), CheckCost(name, key.DER)
	case "ENCRYPTED PRIVATE KEY":
		return pkcs8Decoder(name, key.DER), CheckCost(name, key.DER)
	case "OPENSSH PRIVATE KEY":
		return openSSHDecoder(name, key), nil
	case "ENCRYPTED SIGSTORE PRIVATE KEY", "ENCRYPTED COSIGN PRIVATE KEY":
		return cosignDecoder(name, key.DER)
	}
	if cipher := legacyCipher(name, data); cipher != "" && key.Line > 0 {
		return legacyPEMDecoder(name, key, cipher), nil
	}
	return func(string) (File, error) {
		key, err := userinput.PrivateKey(name, data)
		return File{Key: key}, err
	}, nil
}

// run calls a decoder. The libraries cannot be cancelled, and some panic on a malformed IV or
// ciphertext.
func run(ctx context.Context, name string, decode decoder, password string) (File, error) {
	var file File
	done := make(chan error, 1)
	go func() {
		var err error
		defer func() {
			if recover() != nil {
				err = damaged(name)
			}
			done <- err
		}()
		file, err = decode(password)
	}()
	select {
	case err := <-done:
		return file, err
	case <-time.After(decryptTimeout):
		return File{}, tooCostly(name)
	case <-ctx.Done():
		return File{}, context.Cause(ctx)
	}
}

func damaged(name string) error {
	return &userinput.Error{Name: name, Cause: "is damaged", Remedy: "export the key again"}
}

// rejectOtherFormats names the conversion for key formats that Parse does not read.
func rejectOtherFormats(name string, data []byte) error {
	const keytool = "keytool -importkeystore -srckeystore FILE -srcalias ALIAS -destkeystore key.p12 -deststoretype PKCS12"
	for _, f := range []struct{ magic, format, command string }{
		{"\xfe\xed\xfe\xed", "a Java keystore (JKS)", keytool},
		{"\xce\xce\xce\xce", "a Java keystore (JCEKS)", keytool},
		{"\x30\x80\x02\x01\x03", "BER-encoded PKCS#12", convertPKCS12},
		{"\x1e\xf1\xb5\xb0", "a Microsoft PVK file", "openssl rsa -provider legacy -provider default -inform PVK -in FILE -aes256 -out key.pem"},
		{"PuTTY-User-Key-File", "a PuTTY key", "puttygen FILE -O private-openssh -o key"},
	} {
		if bytes.HasPrefix(data, []byte(f.magic)) {
			return &userinput.Error{Name: name, Cause: "is " + f.format, Remedy: "convert it with `" + f.command + "`"}
		}
	}
	if bytes.Contains(data, []byte("BEGIN PGP PRIVATE KEY BLOCK")) {
		return &userinput.Error{Name: name, Cause: "is an OpenPGP key", Remedy: "only PEM, DER, JWK, OpenSSH and PKCS#12 keys are supported"}
	}
	return nil
}
