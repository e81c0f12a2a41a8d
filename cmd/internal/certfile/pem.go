package certfile

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"regexp"
	"slices"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// pemBlock matches a certificate that begins a line. Its groups are the indentation, the base64
// text and the line ending.
var pemBlock = regexp.MustCompile(`(?m)^\x{FEFF}?([ \t]*)-----BEGIN CERTIFICATE-----([A-Za-z0-9+/=\s]*)-----END CERTIFICATE-----([ \t]*\r?\n)?`)

// RenewPEM applies a renewal to a text file. All bytes outside the replaced blocks stay as they are.
// New blocks get the indentation and line ending of those that they replace.
func RenewPEM(text []byte, r Renewal) ([]byte, error) {
	blocks := pemBlock.FindAllSubmatchIndex(text, -1)
	certs := make([]*x509.Certificate, len(blocks))
	for i, at := range blocks {
		der, err := base64.StdEncoding.DecodeString(string(bytes.Join(bytes.Fields(text[at[4]:at[5]]), nil)))
		if err != nil {
			return nil, err
		}
		if certs[i], err = userinput.ParseCertificate(der); err != nil {
			return nil, err
		}
	}
	// The command also reads forms such as PKCS#7, in which a copy would silently stay behind.
	all, err := userinput.Certificates("the file", text)
	if err != nil {
		return nil, err
	}
	if count(all, r.Old) != count(certs, r.Old) {
		return nil, errNotFound
	}
	substitutes, err := r.substitutes(certs)
	if err != nil {
		return nil, err
	}
	var out []byte
	copied := 0
	for i, at := range blocks {
		if slices.Equal(substitutes[i], certs[i:i+1]) {
			continue
		}
		out, copied = append(out, text[copied:at[2]]...), at[1]
		for _, c := range substitutes[i] {
			out = appendLike(out, &pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}, text, at)
		}
	}
	return r.Key.editPEM(append(out, text[copied:]...))
}

// appendLike appends a block with the indentation and line ending of the match at in text.
func appendLike(out []byte, block *pem.Block, text []byte, at []int) []byte {
	newline := "\n"
	if bytes.Contains(text[at[0]:at[1]], []byte("\r\n")) {
		newline = "\r\n"
	}
	for line := range bytes.Lines(pem.EncodeToMemory(block)) {
		out = append(append(append(out, text[at[2]:at[3]]...), line[:len(line)-1]...), newline...)
	}
	return out
}

func count(certs []*x509.Certificate, want *x509.Certificate) (n int) {
	for _, c := range certs {
		if c.Equal(want) {
			n++
		}
	}
	return n
}
