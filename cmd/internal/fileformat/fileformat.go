// Package fileformat compares the format of a file of certificates, keys, requests or CRLs with the
// format that its name implies, and builds the command that converts it.
package fileformat

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// A Format is the name of a file format, as messages show it.
type Format string

// The formats that Chancery writes or that a file name can imply.
const (
	Unknown Format = ""
	PEM     Format = "PEM"
	DER     Format = "DER"
	PKCS7   Format = "PKCS#7"
	PKCS12  Format = "PKCS#12"
	JKS     Format = "a Java keystore"
	BKS     Format = "a Bouncy Castle keystore"
	JWKS    Format = "JWKS"
	OpenSSH Format = "an OpenSSH file"
	PuTTY   Format = "a PuTTY key"
)

// extensions omits those that are common for both PEM and DER: .cer, .crl, .crt, .csr, .key, .p8 and .p10.
var extensions = map[string]Format{
	".pem": PEM,
	".der": DER, ".pk8": DER,
	".p7": PKCS7, ".p7b": PKCS7, ".p7c": PKCS7, ".pkcs7": PKCS7, ".spc": PKCS7,
	".p12": PKCS12, ".pfx": PKCS12, ".pkcs12": PKCS12,
	".jceks": JKS, ".jks": JKS, ".keystore": JKS, ".ks": JKS, ".truststore": JKS,
	".bcfks": BKS, ".bks": BKS,
	".json": JWKS, ".jwk": JWKS, ".jwks": JWKS,
	".ppk": PuTTY,
}

// Implied returns the format that a file name implies, in any letter case, or Unknown.
func Implied(name string) Format {
	switch base := strings.ToLower(filepath.Base(name)); base {
	case "cacerts", "jssecacerts", "keystore", "truststore":
		return JKS
	default:
		return extensions[filepath.Ext(base)]
	}
}

// The PEM labels of the objects that Chancery writes.
const (
	labelCertificate = "CERTIFICATE"
	labelRequest     = "CERTIFICATE REQUEST"
	labelCRL         = "X509 CRL"
	labelPublicKey   = "PUBLIC KEY"
	labelPrivateKey  = "PRIVATE KEY"
)

const (
	pemBegin = "-----BEGIN "
	// headSize is how much of a file is read to identify it. The file may be a large CRL or export.
	headSize = 64 << 10
)

// A File describes what a file contains.
type File struct {
	Name   string
	Format Format // Unknown unless the file has certificates, keys, requests or CRLs

	label string // of the first object of a PEM or DER file
	leaf  bool   // the first object is a certificate that is not a CA's

	keystore bool
}

// Inspect identifies a file by its content. It opens only regular files, and reports any other or
// unreadable file as Unknown.
func Inspect(name string) File {
	file := File{Name: name}
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
		return file
	}
	f, err := os.Open(name)
	if err != nil {
		return file
	}
	defer f.Close()
	head, err := io.ReadAll(io.LimitReader(f, headSize))
	if err != nil {
		return file
	}
	defer clear(head) // it may be a private key
	file.identify(head)
	file.keystore = file.isKeystore(head)
	return file
}

func (f *File) identify(head []byte) {
	line := firstLine(head)
	if label, ok := strings.CutPrefix(line, pemBegin); ok {
		f.label = strings.TrimRight(label, "-")
		if openSSLCommands[f.label] != "" {
			f.Format = PEM
		}
	} else if strings.HasPrefix(line, "{") {
		if bytes.Contains(head, []byte(`"keys"`)) && bytes.Contains(head, []byte(`"kty"`)) {
			f.Format = JWKS
		}
	} else if _, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line)); err == nil || line == "SSHKRL" {
		f.Format = OpenSSH
	} else if blocks, err := userinput.Blocks(f.Name, head); err == nil && len(blocks) == 1 && bytes.Equal(blocks[0].DER, head) {
		f.label = blocks[0].Type
		if openSSLCommands[f.label] != "" {
			f.Format = DER
		}
	}
	if f.label == labelCertificate {
		certs, err := userinput.Certificates(f.Name, head)
		f.leaf = err == nil && !certs[0].IsCA
	}
}

// firstLine returns the first line that is neither blank nor a comment.
func firstLine(text []byte) string {
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '#' {
			return string(line)
		}
	}
	return ""
}

// Misnamed reports whether the file's name implies another format than it has.
func (f File) Misnamed() bool {
	implied := Implied(f.Name)
	return f.Format != Unknown && implied != Unknown && implied != f.Format
}

// FitsDER reports whether one DER file can replace the file. A certificate counts without its chain.
func (f File) FitsDER() bool { return f.leaf || f.objects() == 1 }

// HasChain reports whether the file has a certificate and its intermediates.
func (f File) HasChain() bool { return f.leaf && f.objects() > 1 }

// objects counts the blocks of a PEM file. It returns 1 for any other or unreadable file.
func (f File) objects() int {
	file, err := os.Open(f.Name)
	if err != nil {
		return 1
	}
	defer file.Close()
	count := 0
	for lines := bufio.NewScanner(file); lines.Scan(); {
		if bytes.HasPrefix(lines.Bytes(), []byte(pemBegin)) {
			count++
		}
	}
	return max(count, 1)
}
