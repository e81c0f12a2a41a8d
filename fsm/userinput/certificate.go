package userinput

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Limits for Read, in bytes. Each is far larger than usual files.
const (
	MaxCertificateFile = 4 << 20   // the CA certificates of a browser are 250 KB
	MaxKeyFile         = 1 << 20   // a key, perhaps with the certificates of a server
	MaxCRLFile         = 256 << 20 // a million entries are 40 MB
	MaxCredentialFile  = 68 << 10  // an identity provider's token of 32 KiB, saved as UTF-16
)

// Certificates returns all certificates of a file in their order. The file may be PEM, DER or
// PKCS#7.
func Certificates(name string, b []byte) ([]*x509.Certificate, error) {
	blocks, err := Blocks(name, b)
	if err != nil {
		return nil, err
	}
	var all []*x509.Certificate
	for _, block := range blocks {
		if !block.is(labelCertificate) && !block.is(labelPKCS7) {
			continue
		}
		ders := container(block.DER) // Windows uses the label of a certificate for these containers too
		if ders == nil && block.is(labelCertificate) {
			ders = [][]byte{block.content()}
		}
		for _, der := range ders {
			c, err := ParseCertificate(der)
			if err != nil {
				return nil, &Error{Name: name, Line: block.Line, Cause: "begins a certificate that cannot be read", Remedy: strings.TrimPrefix(err.Error(), "x509: ")}
			}
			all = append(all, c)
		}
	}
	if len(all) == 0 {
		return nil, without(name, blocks, "certificate")
	}
	return all, nil
}

// Leaf returns the certificate of a server or a person from a file, which may also contain
// its CA certificates, in any order.
func Leaf(name string, b []byte) (*x509.Certificate, error) {
	all, err := Certificates(name, b)
	if err != nil {
		return nil, err
	}
	leaves := distinct(all, func(c *x509.Certificate) bool { return !c.IsCA })
	switch len(leaves) {
	case 1:
		return leaves[0], nil
	case 0:
		return nil, &Error{Name: name, Cause: "holds no certificate but that of the CA " + Described(all[0]), kind: ErrOnlyCA}
	}
	return nil, several(name, leaves)
}

// CA returns the only CA certificate of a file.
func CA(name string, b []byte) (*x509.Certificate, error) {
	all, err := Certificates(name, b)
	if err != nil {
		return nil, err
	}
	cas := distinct(all, func(c *x509.Certificate) bool { return c.IsCA })
	switch len(cas) {
	case 1:
		return cas[0], nil
	case 0:
		return nil, &Error{Name: name, Cause: "holds no CA certificate, but that of " + Described(all[0])}
	}
	return nil, several(name, cas)
}

func distinct(all []*x509.Certificate, want func(*x509.Certificate) bool) (some []*x509.Certificate) {
	for _, c := range all {
		if want(c) && !slices.ContainsFunc(some, c.Equal) {
			some = append(some, c)
		}
	}
	return some
}

func several(name string, certs []*x509.Certificate) error {
	const shown = 5
	var names []string
	for _, c := range certs[:min(len(certs), shown)] {
		names = append(names, Described(c))
	}
	if len(certs) > shown {
		names = append(names, fmt.Sprintf("%d more", len(certs)-shown))
	}
	return &Error{Name: name, Cause: fmt.Sprintf("holds %d certificates that could be meant", len(certs)), Remedy: strings.Join(names, "; ") + ". Name one by its serial, or a file with one"}
}

// Described describes a certificate for people: its subject or first name, and its serial.
func Described(c *x509.Certificate) string {
	subject := FormatName(c.Subject)
	for _, names := range [][]string{c.DNSNames, c.EmailAddresses} {
		if subject == "" && len(names) > 0 {
			subject = names[0]
		}
	}
	if subject == "" && len(c.IPAddresses) > 0 {
		subject = c.IPAddresses[0].String()
	}
	if subject == "" && len(c.URIs) > 0 {
		subject = c.URIs[0].String()
	}
	return strings.TrimSpace(fmt.Sprintf("%s (serial %x)", printable(subject), c.SerialNumber.Bytes()))
}

// printable removes control characters from names that others have chosen.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r < 0x20 || r >= 0x7f && r < 0xa0 || r >= 0x202a && r <= 0x202e || r >= 0x2066 && r <= 0x2069 {
			return '\ufffd'
		}
		return r
	}, s)
}

// Pool returns the certificates of a file as trust anchors.
func Pool(name string, b []byte) (*x509.CertPool, error) {
	all, err := Certificates(name, b)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	for _, c := range all {
		pool.AddCert(c)
	}
	return pool, nil
}

// KeyPair combines a private key with its certificate and the CA certificates in the same
// file, in any order.
func KeyPair(certName string, certs []byte, keyName string, key []byte) (tls.Certificate, error) {
	all, err := Certificates(certName, certs)
	if err != nil {
		return tls.Certificate{}, err
	}
	private, err := PrivateKey(keyName, key)
	if err != nil {
		return tls.Certificate{}, err
	}
	at := slices.IndexFunc(all, func(c *x509.Certificate) bool { return samePublic(c.PublicKey, private.Public()) })
	if at < 0 {
		return tls.Certificate{}, &Error{Name: keyName, Cause: "holds the key of another certificate than " + called(certName)}
	}
	pair := tls.Certificate{Certificate: [][]byte{all[at].Raw}, PrivateKey: private, Leaf: all[at]}
	for i, c := range all {
		if i != at {
			pair.Certificate = append(pair.Certificate, c.Raw)
		}
	}
	return pair, nil
}

func samePublic(a, b crypto.PublicKey) bool {
	k, is := a.(interface{ Equal(crypto.PublicKey) bool })
	return is && k.Equal(b)
}

// Request returns the only certificate request (PKCS#10) of a file as DER, and nothing else
// from the file, such as a private key.
func Request(name string, b []byte) ([]byte, error) {
	blocks, err := Blocks(name, b)
	if err != nil {
		return nil, err
	}
	var found []byte
	for _, block := range blocks {
		if !block.is(labelRequest) {
			continue
		}
		if found != nil {
			return nil, &Error{Name: name, Line: block.Line, Cause: "begins a second certificate request", Remedy: "give them one by one"}
		}
		found = block.content()
	}
	if found == nil {
		return nil, without(name, blocks, "certificate request")
	}
	return found, nil
}

// ErrCRLVersion1 is the error of ParseCRL for a version 1 CRL.
var ErrCRLVersion1 = errors.New("a version 1 CRL is not supported: have its CA sign one with a CRL number " +
	"(for OpenSSL, set crlnumber in its configuration and run openssl ca -gencrl)")

// ParseCRL is x509.ParseRevocationList, but returns ErrCRLVersion1 for a version 1 CRL.
func ParseCRL(der []byte) (*x509.RevocationList, error) {
	list, err := x509.ParseRevocationList(der)
	if err != nil && crlVersion(der) == 1 {
		return nil, ErrCRLVersion1
	}
	return list, err
}

// CRLs returns the revocation lists of a file as DER.
func CRLs(name string, b []byte) ([][]byte, error) {
	blocks, err := Blocks(name, b)
	if err != nil {
		return nil, err
	}
	var all [][]byte
	for _, block := range blocks {
		if block.is(labelCRL) {
			all = append(all, block.content())
		}
	}
	if len(all) == 0 {
		return nil, without(name, blocks, "CRL")
	}
	return all, nil
}
