package scan

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"

	"github.com/chancery-project/chancery/cmd/internal/certfile"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// unlockTimeout limits the attempts to decrypt one key or keystore, which sets its own cost.
const unlockTimeout = 5 * time.Second

// archiveUnlockTimeout limits all attempts in the containers of one source, where copies take no space.
const archiveUnlockTimeout = 30 * time.Second

// A key derivation cannot be canceled, so none begins in a container that would take much longer than
// unlockTimeout, or more than the 64 MiB of a cosign key.
var derivationLimits = keyfile.Limits{Iterations: 5_000_000, ScryptCost: 1 << 19}

const maxBcryptRounds = 512 // of an OpenSSH key in a container

var tooCostly = Find{Kind: Unreadable, Problem: "a private key or PKCS#12 file takes too long to decrypt, or too much memory; decrypt it, and pass it on stdin"}

// Encoded prefixes of object identifiers.
const (
	oidPKCS7Data = "\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01"
	oidPKCS5     = "\x2a\x86\x48\x86\xf7\x0d\x01\x05"
	oidPKCS12PBE = "\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x01"
	oidScrypt    = "\x2b\x06\x01\x04\x01\xda\x47\x04\x0b"
	oidJavaKey   = "\x2b\x06\x01\x04\x01\x2a\x02" // Sun's algorithms, which protect the keys in JKS and JCEKS
)

func headContains(data []byte, oid string) bool {
	return bytes.Contains(data[:min(len(data), 32)], []byte(oid))
}

func isCosign(label string) bool {
	return label == "ENCRYPTED SIGSTORE PRIVATE KEY" || label == "ENCRYPTED COSIGN PRIVATE KEY"
}

// block reads the content of a PEM block, and reports whether it has understood it.
func (f *finder) block(label string, dek, data []byte) bool {
	legacy := dek != nil && label != "OPENSSH PRIVATE KEY"
	if (legacy || isCosign(label)) && len(data) >= minRun {
		f.encrypted(label, dek, data)
		return true
	}
	return f.binary(data)
}

// binary reads the objects with which data begins, and reports whether there are any.
func (f *finder) binary(data []byte) (ok bool) {
	switch {
	case isJavaKeystore(data):
		f.javaKeystore(data)
		return true
	case bytes.HasPrefix(data, []byte(openSSHMagic)):
		return f.openSSH(data)
	case bytes.HasPrefix(data, []byte{0, 0, 0}):
		return f.sshKey(data)
	case hasOpenPGPKey(data), isGPGAgentKey(data):
		f.add(openPGPKey)
		return true
	}
	in := cryptobyte.String(data)
	for der := cryptobyte.String(nil); in.ReadASN1Element(&der, asn1.SEQUENCE) && f.der(der); {
		ok = true
	}
	if !ok && bytes.HasPrefix(data, []byte{0x30}) && headContains(data, "\x02\x01\x03\x30") && headContains(data, oidPKCS7Data) {
		f.add(Find{Kind: Unreadable, Problem: "a PKCS#12 file is truncated, too large or BER-encoded; convert it with openssl pkcs12"})
		return true
	}
	return ok
}

func (f *finder) der(der []byte) bool {
	blocks, err := userinput.Blocks("", der)
	if err != nil || len(blocks) != 1 {
		return false
	}
	switch label := blocks[0].Type; {
	case label == "CERTIFICATE":
		return f.certificate(der)
	case label == "PKCS7":
		certs, _ := userinput.Certificates("", der) // signed data need not have any
		for _, cert := range certs {
			f.certificate(cert.Raw)
		}
		return len(certs) > 0
	case label == "PRIVATE KEY":
		return f.privateDER(der)
	case (label == "ENCRYPTED PRIVATE KEY" || label == "PKCS12") && !f.canAfford(der):
		f.add(tooCostly)
		return true
	case label == "ENCRYPTED PRIVATE KEY" && (headContains(der, oidPKCS5) || headContains(der, oidPKCS12PBE)):
		f.encrypted(label, nil, der)
		return true
	case label == "PKCS12" && headContains(der, oidPKCS7Data):
		der = bytes.Clone(der) // see unlock
		contents, _ := unlock(f, "a PKCS#12 file", func(ctx context.Context, password string) ([][]byte, error) {
			return certfile.PKCS12Contents(ctx, "it", der, password)
		})
		for _, content := range contents {
			_ = f.certificate(content) || f.privateDER(content)
		}
		return true
	case label == "PUBLIC KEY":
		key, err := userinput.PublicKey("", der)
		return err == nil && f.key(PublicKey, key)
	}
	key, err := x509.ParsePKCS1PublicKey(der)
	return err == nil && f.key(PublicKey, key)
}

func (f *finder) certificate(der []byte) bool {
	facts, err := lifecycle.ReadCertificate(der) // unlike crypto/x509, it accepts negative serial numbers
	if err != nil {
		return false
	}
	key, _ := userinput.PublicKey("", facts.SPKI) // we may have signed a key of an unsupported type
	f.add(withKey(Find{Kind: Certificate, X509: bytes.Clone(der)}, key))
	return true
}

func isJavaKeystore(data []byte) bool {
	return bytes.HasPrefix(data, []byte("\xfe\xed\xfe\xed\x00\x00\x00")) || bytes.HasPrefix(data, []byte("\xce\xce\xce\xce\x00\x00\x00"))
}

// javaKeystore reads the certificates in a JKS or JCEKS file, which are not encrypted.
func (f *finder) javaKeystore(data []byte) {
	const certificateType = "\x00\x05X.509"
	for i := range occurrences(data, certificateType, 0, len(data)) {
		var der cryptobyte.String
		if in := cryptobyte.String(data[i+len(certificateType):]); !in.Skip(4) || !in.ReadASN1Element(&der, asn1.SEQUENCE) || !f.certificate(der) {
			f.add(Find{Kind: Unreadable, Problem: "a Java keystore is damaged or too large"})
			return
		}
	}
	if bytes.Contains(data, []byte(oidJavaKey)) {
		f.add(Find{Kind: Unreadable, Problem: "a Java keystore has a private key; convert it to PKCS#12 with keytool -importkeystore"})
	}
}

func (f *finder) inContainer() bool { return f.decrypting != nil }

// canAfford reports whether the key derivation of an encrypted key or keystore may begin.
func (f *finder) canAfford(data []byte) bool {
	if f.inContainer() || f.limitDerivation {
		return derivationLimits.Allow(data)
	}
	return keyfile.CheckCost("", data) == nil
}

// encrypted reads an encrypted private key, and reports whether it could be decrypted.
func (f *finder) encrypted(label string, dek, data []byte) bool {
	if !f.canAfford(data) {
		f.add(tooCostly)
		return false
	}
	block := &pem.Block{Type: label, Bytes: data}
	if _, cipher, ok := strings.Cut(string(dek), ":"); ok {
		block.Headers = map[string]string{"Proc-Type": "4,ENCRYPTED", "DEK-Info": strings.TrimSpace(cipher)}
	}
	text := pem.EncodeToMemory(block)
	freeMemory := func() {}
	if isCosign(label) || bytes.Contains(data, []byte(oidScrypt)) {
		freeMemory = runtime.GC // lets the next attempt reuse scrypt's memory
	}
	file, ok := unlock(f, "a private key", func(ctx context.Context, password string) (keyfile.File, error) {
		defer freeMemory()
		return keyfile.Parse(ctx, "it", text, func() (string, error) {
			freeMemory() // Parse has already tried the empty password
			return password, nil
		})
	})
	switch key := file.Key.(type) {
	case ed25519.PrivateKey: // x/crypto copies the stored public half
		return f.key(PrivateKey, ed25519Key(key.Seed()))
	case *rsa.PrivateKey: // Go does not validate a key with more than two primes
		return f.key(PrivateKey, rsaKey(key.N, big.NewInt(int64(key.E)), key.D, key.Primes[0], key.Primes[1]))
	}
	return ok && f.key(PrivateKey, file.Key.Public())
}

// unlock calls open with each password, and reports the object as unreadable if none fits. Key derivation
// cannot be canceled, so open may outlive the call and must not use the window.
func unlock[T any](f *finder, what string, open func(ctx context.Context, password string) (T, error)) (content T, ok bool) {
	timeout := unlockTimeout
	if f.inContainer() {
		timeout = min(timeout, archiveUnlockTimeout-*f.decrypting)
		defer func(start time.Time) { *f.decrypting += time.Since(start) }(time.Now())
	}
	ctx, cancel := context.WithTimeout(f.ctx, timeout)
	defer cancel()
	opened := make(chan T, 1)
	go func() {
		defer close(opened)
		for _, password := range slices.Compact([]string{f.password, "", "changeit"}) {
			if ctx.Err() != nil {
				return
			}
			if content, err := open(ctx, password); err == nil {
				opened <- content
				return
			}
		}
	}()
	select {
	case content, ok = <-opened:
	case <-ctx.Done():
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) && !ok {
		f.add(Find{Kind: Unreadable, Problem: what + " takes too long to decrypt"})
	} else if !ok {
		f.add(Find{Kind: Unreadable, Problem: what + " is locked; pass --password-file, or convert it if its encryption is unusual"})
	}
	return content, ok
}
