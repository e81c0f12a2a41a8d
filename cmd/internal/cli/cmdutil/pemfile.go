package cmdutil

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"

	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// ReadCertificate reads one certificate from a file: the first that belongs to no CA or, with
// --ca-cert, the CA's. Without the flag, a command that only reads accepts a file with
// nothing but a CA certificate; one that changes something (acts) refuses it.
func (s *Session) ReadCertificate(file string, acts bool) (*x509.Certificate, error) {
	b, err := s.ReadFile(file, userinput.MaxCertificateFile)
	if err != nil {
		return nil, err
	}
	return s.selectCertificate(file, b, acts)
}

// ReadCertificateAndChain is like ReadCertificate, but also returns all certificates of the file.
func (s *Session) ReadCertificateAndChain(file string, acts bool) (cert *x509.Certificate, all []*x509.Certificate, err error) {
	b, err := s.ReadFile(file, userinput.MaxCertificateFile)
	if err != nil {
		return nil, nil, err
	}
	if cert, err = s.selectCertificate(file, b, acts); err != nil {
		return nil, nil, err
	}
	all, err = userinput.Certificates(file, b)
	return cert, all, err
}

// ReadClientCertificate reads the certificate that a client authenticates with. It accepts a
// lone self-signed certificate even if it is a CA's, because openssl req -x509 sets CA:TRUE.
func (s *Session) ReadClientCertificate(file string) (*x509.Certificate, error) {
	b, err := s.ReadFile(file, userinput.MaxCertificateFile)
	if err != nil {
		return nil, err
	}
	if certs, err := userinput.Certificates(file, b); err == nil && len(certs) == 1 && certs[0].IsCA && bytes.Equal(certs[0].RawSubject, certs[0].RawIssuer) {
		return certs[0], nil
	}
	return s.selectCertificate(file, b, true)
}

func (s *Session) selectCertificate(file string, b []byte, acts bool) (*x509.Certificate, error) {
	if s.Bool("ca-cert") {
		return userinput.CA(file, b)
	}
	cert, err := userinput.Leaf(file, b)
	switch {
	case errors.Is(err, userinput.ErrOnlyCA) && acts && s.Value("ca-cert") == nil: // the command has no such flag
		return nil, &wire.Error{Code: "ca_certificate", Message: err.Error(), Hint: "this command does not accept a CA certificate"}
	case errors.Is(err, userinput.ErrOnlyCA) && acts:
		return nil, &wire.Error{Code: "ca_certificate", Message: err.Error(), Hint: "to select the CA certificate, add --ca-cert"}
	case errors.Is(err, userinput.ErrOnlyCA):
		return userinput.CA(file, b)
	}
	return cert, err
}

// ReadCertificatePEM reads the certificates of a file as PEM. It leaves out everything else, such
// as a private key in the same file, because the result is sent to the cluster.
func (s *Session) ReadCertificatePEM(file string) (string, error) {
	b, err := s.ReadFile(file, userinput.MaxCertificateFile)
	if err != nil {
		return "", err
	}
	certs, err := userinput.Certificates(file, b)
	if err != nil {
		return "", err
	}
	var text []byte
	for _, c := range certs {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return string(text), nil
}

// ReadCSR reads the certificate request of a file as PEM, and leaves out everything else.
func (s *Session) ReadCSR(file string) ([]byte, error) {
	b, err := s.ReadFile(file, userinput.MaxKeyFile)
	if err != nil {
		return nil, err
	}
	der, err := userinput.Request(file, b)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}), nil
}

// ReadPrivateKey reads an unencrypted private key from a file.
func (s *Session) ReadPrivateKey(file string) (crypto.Signer, error) {
	b, err := s.ReadFile(file, userinput.MaxKeyFile)
	if err != nil {
		return nil, err
	}
	return userinput.PrivateKey(file, b)
}
