package identity

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/cluster/internal/certsig"
	"github.com/chancery-project/chancery/fsm/nodetrust"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// MaxBundle bounds the certificates in a bundle. It is higher than the number of voters in
// any cluster, with room for the CA instances of earlier voters.
const MaxBundle = 64

// Bundle is the set of CA certificates that the clients of a cluster trust. It is immutable.
// Equal sets have equal encodings.
type Bundle struct {
	certs    []*x509.Certificate
	pool     *x509.CertPool
	comments string // see nodetrust.FormerComments
}

// NewBundle returns a bundle of self-signed CA certificates, sorted and without duplicates.
func NewBundle(certs ...*x509.Certificate) (*Bundle, error) {
	b := &Bundle{pool: x509.NewCertPool()}
	for _, c := range certs {
		if err := checkAuthority(c); err != nil {
			return nil, err
		}
		b.certs = append(b.certs, c)
	}
	byBytes := func(x, y *x509.Certificate) int { return bytes.Compare(x.Raw, y.Raw) }
	slices.SortFunc(b.certs, byBytes)
	b.certs = slices.CompactFunc(b.certs, (*x509.Certificate).Equal)
	if len(b.certs) == 0 {
		return nil, fmt.Errorf("read CA bundle: it holds no certificate")
	}
	if len(b.certs) > MaxBundle {
		return nil, fmt.Errorf("read CA bundle: %d certificates, at most %d are allowed", len(b.certs), MaxBundle)
	}
	for _, c := range b.certs {
		b.pool.AddCert(c)
	}
	return b, nil
}

// ParseBundle reads PEM. It refuses a bundle that contains a private key, so that the mistake
// is noticed.
func ParseBundle(text []byte) (*Bundle, error) {
	certs, err := parseCertificates("the bundle", text)
	if err != nil {
		return nil, fmt.Errorf("read CA bundle: %w", err)
	}
	b, err := NewBundle(certs...)
	if err != nil {
		return nil, err
	}
	return b.WithComments(nodetrust.Comments(string(text))), nil
}

// WithComments returns a bundle whose PEM begins with the result of nodetrust.FormerComments.
func (b *Bundle) WithComments(comments string) *Bundle { return &Bundle{b.certs, b.pool, comments} }

// With returns a bundle with more certificates.
func (b *Bundle) With(certs ...*x509.Certificate) (*Bundle, error) {
	return NewBundle(append(slices.Clone(b.certs), certs...)...)
}

// Certificates returns the certificates. Do not change them.
func (b *Bundle) Certificates() []*x509.Certificate { return slices.Clone(b.certs) }

// PEM returns the content of the file that clients get.
func (b *Bundle) PEM() []byte { return append([]byte(b.comments), encodeCertificates(b.certs...)...) }

func checkAuthority(c *x509.Certificate) error {
	if !c.BasicConstraintsValid || !c.IsCA || c.KeyUsage&x509.KeyUsageCertSign == 0 {
		return fmt.Errorf("%q is not a CA certificate", c.Subject.CommonName)
	}
	if err := certsig.Check(c, c); err != nil {
		return fmt.Errorf("CA certificate %q is not self-signed: %w", c.Subject.CommonName, err)
	}
	return nil
}

func encodeCertificates(certs ...*x509.Certificate) []byte {
	var out bytes.Buffer
	for _, c := range certs {
		_ = pem.Encode(&out, &pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}) // writing to a bytes.Buffer never fails
	}
	return out.Bytes()
}

func parseCertificates(name string, text []byte) ([]*x509.Certificate, error) {
	if userinput.HoldsPrivateKey(text) {
		return nil, &userinput.Error{Name: name, Cause: "holds a private key", Remedy: "only certificates belong there"}
	}
	return userinput.Certificates(name, text)
}
