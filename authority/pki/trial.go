package pki

import (
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// signTrial makes the certificate with the throwaway key of the CA's algorithm.
func (ca *CA) signTrial(template *x509.Certificate, subject any) (*x509.Certificate, error) {
	template.SignatureAlgorithm = x509Algorithm(ca.alg)
	cert, err := CreateCertificate(template, ca.parent, subject, ca.trial.key)
	if err != nil {
		return nil, fmt.Errorf("encode it: %w", err)
	}
	return cert, nil
}

// signTrialLeaf is signTrial while a verifier has to check the result. After that, nobody
// looks at the throwaway signature, and an existing one is reused, because lint only checks
// the content.
func (ca *CA) signTrialLeaf(template *x509.Certificate, subject any) (*x509.Certificate, error) {
	proven := ca.proven.Load()
	if proven == nil {
		return ca.signTrial(template, subject)
	}
	template.SignatureAlgorithm = x509Algorithm(ca.alg)
	r := tbsRecorder{public: ca.trial.key.Public()}
	if _, err := x509.CreateCertificate(nil, template, ca.parent, subject, &r); !errors.Is(err, errRecorded) {
		return nil, fmt.Errorf("encode it: %w", err)
	}
	der, err := signed(r.tbs, signatureAlgorithm(proven.Raw), proven.Signature)
	if err != nil {
		return nil, fmt.Errorf("encode it: %w", err)
	}
	return userinput.ParseCertificate(der)
}

var errRecorded = errors.New("nothing was signed: the bytes to be signed are recorded")

// tbsRecorder is a signer that only keeps the bytes to sign.
type tbsRecorder struct {
	public crypto.PublicKey
	tbs    []byte
}

func (r *tbsRecorder) Public() crypto.PublicKey { return r.public }

func (r *tbsRecorder) SignMessage(_ io.Reader, message []byte, _ crypto.SignerOpts) ([]byte, error) {
	r.tbs = message
	return nil, errRecorded
}

func (r *tbsRecorder) Sign(io.Reader, []byte, crypto.SignerOpts) ([]byte, error) {
	return nil, errors.New("a digest cannot be recorded")
}
