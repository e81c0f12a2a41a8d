package fileformat

import (
	"bytes"
	"io"
	"os"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// headSize is how much of a file is read to identify it. The file may be a large CRL or export.
const headSize = 64 << 10

// A File describes what a file contains.
type File struct {
	Name   string
	Format Format // Unknown unless the file has certificates, keys, requests or revocation lists

	keystore bool
}

// Inspect identifies a file by its content. It opens only regular files, and reports any other or
// unreadable file as Unknown.
func Inspect(name string) File {
	file := File{Name: name}
	if info, err := os.Stat(name); name == "-" || err != nil || !info.Mode().IsRegular() {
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
	file.Format = identify(name, head)
	file.keystore = file.isKeystore(head)
	return file
}

func identify(name string, head []byte) Format {
	switch {
	case bytes.HasPrefix(head, []byte(magicJKS)) || bytes.HasPrefix(head, []byte(magicJCEKS)):
		return JKS
	case beginsPKCS12(head):
		return PKCS12
	case bytes.HasPrefix(head, []byte("SSHKRL\n")):
		return KRL
	case bytes.HasPrefix(enterSequence(head), []byte(pkcs7Arc)):
		return PKCS7
	case len(head) == headSize && head[0] == sequenceTag && head[1] > longForm:
		return DER // such as a large CRL
	}
	blocks, err := userinput.Blocks(name, head)
	if err == nil && len(blocks) == 1 && bytes.HasPrefix(head, blocks[0].DER) && formatOfLabel(blocks[0].Type) != Unknown {
		return DER
	}
	if text, err := userinput.Normalize(name, head); err == nil {
		head = text
	}
	return identifyText(head)
}

func identifyText(text []byte) Format {
	line := firstLine(text)
	if strings.HasPrefix(line, "{") {
		if bytes.Contains(text, []byte(`"keys"`)) {
			return JWKS
		}
		return Unknown
	}
	if _, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line)); err == nil {
		return OpenSSH
	}
	var formats []Format
	for line := range bytes.Lines(text) {
		if label, ok := bytes.CutPrefix(bytes.TrimSpace(line), []byte("-----BEGIN ")); ok {
			label, _, _ = bytes.Cut(label, []byte("-----"))
			formats = append(formats, formatOfLabel(string(label)))
		}
	}
	for _, format := range []Format{PEM, CRL, PKCS7} { // a file of certificates may have CRLs too
		if slices.Contains(formats, format) {
			return format
		}
	}
	return Unknown
}

// formatOfLabel returns the format of a text file whose PEM blocks have this label.
func formatOfLabel(label string) Format {
	switch label[strings.LastIndexByte(label, ' ')+1:] {
	case "CERTIFICATE", "KEY", "REQUEST":
		return PEM
	case "CRL":
		return CRL
	case "PKCS7", "CMS":
		return PKCS7
	}
	return Unknown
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
