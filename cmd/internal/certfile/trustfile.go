package certfile

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/chancery-project/chancery/cmd/internal/fileformat"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// A RootChange is the change to a trust file. Everything else in the file stays.
type RootChange struct {
	// Add lists the roots that the file must have.
	Add []*x509.Certificate
	// Revoked reports whether a certificate must be removed.
	Revoked func(*x509.Certificate) bool
	// Password is tried for a Java trust store, in addition to Java's default.
	Password string
}

// UpdateTrustFile applies a change to the content of a trust file, which is empty for a new file. It
// returns data itself if nothing needs to change.
func UpdateTrustFile(data []byte, format fileformat.Format, c RootChange) ([]byte, error) {
	switch format {
	case fileformat.PEM:
		return c.editPEM(data)
	case fileformat.DER:
		return c.editDER(data)
	case fileformat.PKCS12:
		return c.editPKCS12(data)
	case fileformat.JKS:
		return c.editJKS(data)
	}
	certs, err := userinput.Certificates("the file", data)
	if err == nil && (len(c.missingFrom(certs)) > 0 || slices.ContainsFunc(certs, c.Revoked)) {
		err = fmt.Errorf("its format is %s", format)
	}
	return data, err
}

// missingFrom returns the roots that a file with these certificates needs.
func (c RootChange) missingFrom(certs []*x509.Certificate) []*x509.Certificate {
	return slices.DeleteFunc(slices.Clone(c.Add), func(root *x509.Certificate) bool { return slices.ContainsFunc(certs, root.Equal) })
}

// parseTrusted parses an entry of a trust file, without the settings that OpenSSL appends to a TRUSTED
// CERTIFICATE. It returns nil if the entry is unreadable. Such an entry is not ours, and stays.
func parseTrusted(der []byte) *x509.Certificate {
	var first asn1.RawValue
	if _, err := asn1.Unmarshal(der, &first); err != nil {
		return nil
	}
	cert, err := userinput.ParseCertificate(first.FullBytes)
	if err != nil {
		return nil
	}
	return cert
}

// trustedBlock matches the lines of a certificate under any of its labels. Its group is the base64 text.
var trustedBlock = regexp.MustCompile(`(?m)^\x{FEFF}?[ \t]*-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----([A-Za-z0-9+/=\s]*)-----END (?:TRUSTED |X509 )?CERTIFICATE-----(?:[ \t]*\r?\n)?`)

func (c RootChange) editPEM(text []byte) ([]byte, error) {
	out := trustedBlock.ReplaceAllFunc(text, func(block []byte) []byte {
		encoded := bytes.Join(bytes.Fields(trustedBlock.FindSubmatch(block)[1]), nil)
		der, _ := base64.StdEncoding.AppendDecode(nil, encoded) // certificatesInText reports a damaged block
		if cert := parseTrusted(der); cert != nil && c.Revoked(cert) {
			return nil
		}
		return block
	})
	certs, err := certificatesInText(out)
	if err != nil {
		return nil, err
	}
	newline := []byte("\n")
	if bytes.Contains(text, []byte("\r\n")) {
		newline = []byte("\r\n")
	}
	for _, root := range c.missingFrom(certs) {
		if len(out) > 0 && !bytes.HasSuffix(out, []byte("\n")) {
			out = append(out, newline...)
		}
		block := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Raw})
		out = append(out, bytes.ReplaceAll(block, []byte("\n"), newline)...)
	}

	// Text such as UTF-16, JSON or base64 without PEM lines is readable, but the edit would damage it.
	edited, err := certificatesInText(out)
	isPlain := !bytes.Contains(text, []byte{0}) && len(trustedBlock.FindAllIndex(out, -1)) >= len(edited)
	isComplete := err == nil && len(edited) == len(certs)+len(c.missingFrom(certs)) && !slices.ContainsFunc(edited, c.Revoked)
	if !isComplete || (!isPlain && !bytes.Equal(out, text)) {
		return nil, errors.New("it is not plain PEM text")
	}
	return out, nil
}

// certificatesInText is like userinput.Certificates, but accepts a file without certificates, and skips
// those that Go cannot parse.
func certificatesInText(text []byte) ([]*x509.Certificate, error) {
	if len(bytes.TrimSpace(bytes.TrimPrefix(text, []byte("\ufeff")))) == 0 {
		return nil, nil
	}
	blocks, err := userinput.Blocks("the file", text)
	if err != nil {
		return nil, err
	}
	var certs []*x509.Certificate
	for _, block := range blocks {
		if cert := parseTrusted(block.DER); cert != nil {
			certs = append(certs, cert)
		}
	}
	return certs, nil
}

// editDER also replaces a root with its own re-signed certificate, because the file has no room for both.
func (c RootChange) editDER(data []byte) ([]byte, error) {
	var certs []*x509.Certificate
	if len(data) > 0 {
		var err error
		if certs, err = userinput.Certificates("the file", data); err != nil {
			return nil, err
		}
	}
	certs = slices.DeleteFunc(certs, func(old *x509.Certificate) bool {
		return c.Revoked(old) || slices.ContainsFunc(c.Add, func(root *x509.Certificate) bool { return sameCA(old, root) })
	})
	certs = append(certs, c.Add...)
	switch {
	case len(certs) > 1:
		return nil, fmt.Errorf("a DER file holds one certificate, and this one would need %d", len(certs))
	case len(certs) == 0 && len(data) > 0:
		return nil, errors.New("its root is revoked, and a DER file cannot be empty, so delete it")
	case len(certs) == 0 || bytes.HasPrefix(data, certs[0].Raw):
		return data, nil
	}
	return certs[0].Raw, nil
}

// javaDefaultPassword is the documented password of Java's cacerts, and of most other trust stores.
const javaDefaultPassword = "changeit"

// passwords returns the passwords to try for a Java trust store.
func (c RootChange) passwords() []string {
	return slices.Compact([]string{c.Password, "", javaDefaultPassword})
}

// Errors of UpdateTrustFile for a keystore.
var (
	ErrPassword = errors.New("it is a keystore with an unknown password, and may hold a private key")
	ErrHasKey   = errors.New("it is a keystore that holds a private key")
)
