package probe

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/sample"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxClockSkew is how far the service's clock may differ from the agent's.
const maxClockSkew = 30 * time.Second

// An item is a verified sample or control.
type item struct {
	wire.Sample
	isControl bool

	message []byte // that Signature is over
	isToken bool

	cert     *sample.Certificate // nil for a signature
	chain    []*x509.Certificate
	notAfter time.Time // of the first certificate in the chain to expire
	login    string    // for SSH

	hasSessions     bool // this round has stored its TLS sessions
	sessionsRefused bool // see storedSessions.Refused
}

func (it *item) String() string {
	switch {
	case it.cert == nil:
		return "the sample of kid " + it.KID
	case it.login != "":
		return fmt.Sprintf("certificate %s for %.32s", it.Serial, it.login)
	}
	return "certificate " + it.Serial
}

func (it *item) expired() bool { return it.cert != nil && time.Until(it.notAfter) < maxClockSkew }

// controls reports whether a verifier that accepts it has no reason to reject sample but a revocation,
// or its names.
func (it *item) controls(sample *item) bool {
	return it.cert == nil || it.login == sample.login && it.cert.Controls(sample.cert)
}

func (it *item) hasNamesOf(sample *item) bool {
	return it.cert == nil || it.cert.SameNames(sample.cert)
}

// verifyAll omits expired certificates. Every verifier would reject an invalid sample, so one is an error.
func verifyAll(purpose lifecycle.Purpose, samples []wire.Sample) (items []*item, err error) {
	if len(samples) > lifecycle.MaxReportItems {
		return nil, fmt.Errorf("the node sent %d samples, but at most %d are allowed", len(samples), lifecycle.MaxReportItems)
	}
	for _, s := range samples {
		it := &item{Sample: s}
		if err := it.verify(purpose); err != nil {
			return nil, fmt.Errorf("the node sent an invalid sample of kid %.43q: %w", s.KID, err)
		}
		if !it.expired() {
			items = append(items, it)
		}
	}
	return items, nil
}

func (it *item) verify(purpose lifecycle.Purpose) error {
	verify := it.verifyCertificate
	if purpose.HasSamples() {
		verify = it.verifySignature
	}
	signer, err := verify(purpose)
	if err != nil {
		return err
	}
	if kid, err := publish.Thumbprint(signer); err != nil || kid != it.KID {
		return errors.New("another key has signed it")
	}
	return nil
}

// verifySignature returns the signer's SubjectPublicKeyInfo, as do the functions below.
func (it *item) verifySignature(purpose lifecycle.Purpose) ([]byte, error) {
	if it.Serial != "" {
		return nil, errors.New("a signature has no serial number")
	}
	if it.VerifierKID != it.KID {
		if err := lifecycle.CheckImportedKID(it.VerifierKID, it.PublicKey); err != nil {
			return nil, err
		}
	}
	it.message, it.isToken = lifecycle.SampleMessage(purpose, it.Alg, it.VerifierKID), purpose.SignsTokens()
	return it.PublicKey, hsm.VerifySignature(it.Alg, it.PublicKey, hsm.Digest(it.Alg, it.message), it.Signature)
}

var errSerial = errors.New("the certificate has another serial number")

func (it *item) verifyCertificate(purpose lifecycle.Purpose) ([]byte, error) {
	serial, err := lifecycle.ParseSerial(it.Serial)
	if err != nil {
		return nil, err
	}
	if it.cert, err = sample.ParseCertificate(it.Certificate); err != nil {
		return nil, err
	}
	switch {
	case purpose == lifecycle.ForSSH && it.cert.SSH != nil:
		return it.verifySSH(serial)
	case purpose == lifecycle.ForCertificate && it.cert.X509 != nil:
		return it.verifyX509(serial)
	}
	return nil, errors.New("the certificate does not suit the key's purpose")
}

var errNotYetValid = errors.New("the certificate is not valid yet: check this machine's clock")

func (it *item) verifySSH(serial lifecycle.Serial) ([]byte, error) {
	c := it.cert.SSH
	notBefore := time.Unix(int64(c.ValidAfter), 0)
	it.notAfter = time.Unix(int64(c.ValidBefore), 0)
	checker := ssh.CertChecker{SupportedCriticalOptions: slices.Collect(maps.Keys(c.CriticalOptions)), Clock: func() time.Time { return notBefore }}
	if err := checker.CheckCert(c.ValidPrincipals[0], c); err != nil {
		return nil, err
	}
	signer, ok := c.SignatureKey.(ssh.CryptoPublicKey)
	switch {
	case !ok:
		return nil, errors.New("the CA key has an unknown type")
	case c.Serial != serial.SSH():
		return nil, errSerial
	case time.Now().Before(notBefore):
		return nil, errNotYetValid
	}
	return x509.MarshalPKIXPublicKey(signer.CryptoPublicKey())
}

func (it *item) verifyX509(serial lifecycle.Serial) (_ []byte, err error) {
	leaf := it.cert.X509
	if !bytes.Equal(leaf.SerialNumber.Bytes(), bytes.TrimLeft(serial[:], "\x00")) {
		return nil, errSerial
	}
	it.chain = make([]*x509.Certificate, len(it.Chain))
	for n, der := range it.Chain {
		if it.chain[n], err = userinput.ParseCertificate(der); err != nil {
			return nil, err
		}
	}
	if len(it.chain) == 0 || leaf.CheckSignatureFrom(it.chain[0]) != nil {
		return nil, errors.New("the chain does not start with the certificate's issuer")
	}
	for n, c := range it.chain[:len(it.chain)-1] {
		next := it.chain[n+1]
		// A cross-certificate is followed by the root whose key it certifies.
		if !bytes.Equal(c.RawSubjectPublicKeyInfo, next.RawSubjectPublicKeyInfo) && !slices.ContainsFunc(it.chain[n+1:], func(above *x509.Certificate) bool {
			return above.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
		}) {
			return nil, errors.New("the chain is broken")
		}
	}
	it.notAfter = leaf.NotAfter
	for _, c := range append([]*x509.Certificate{leaf}, it.chain...) {
		if time.Now().Before(c.NotBefore) {
			return nil, errNotYetValid
		}
		if c.NotAfter.Before(it.notAfter) {
			it.notAfter = c.NotAfter
		}
	}
	return it.chain[0].RawSubjectPublicKeyInfo, nil
}
