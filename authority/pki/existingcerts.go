package pki

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// MaxExistingCertificates is the most unexpired certificates of one import.
const MaxExistingCertificates = 250_000

// ExistingCertificates collects and verifies the certificates that a CA issued outside the cluster.
type ExistingCertificates struct {
	ca  *x509.Certificate
	crl *ExistingCRL
	now time.Time

	issued    map[string]existingCertificate // by serial number
	unexpired int
	others    []FileCertificate
}

type existingCertificate struct {
	file     string
	der      []byte
	notAfter time.Time
}

// FileCertificate is a certificate and the name of the file that contains it.
type FileCertificate struct {
	File string
	Cert *x509.Certificate
}

// NewExistingCertificates returns an empty set for a CA and its verified CRL.
func NewExistingCertificates(ca *x509.Certificate, crl *ExistingCRL, now time.Time) *ExistingCertificates {
	return &ExistingCertificates{ca: ca, crl: crl, now: now, issued: map[string]existingCertificate{}}
}

// Add verifies a certificate. It ignores duplicates and the CA's own certificates.
func (e *ExistingCertificates) Add(file string, cert *x509.Certificate) error {
	expired := cert.NotAfter.Before(e.now)
	switch {
	case bytes.Equal(cert.RawSubjectPublicKeyInfo, e.ca.RawSubjectPublicKeyInfo):
		return nil
	case !SignedBy(cert, e.ca):
		e.others = append(e.others, FileCertificate{file, cert})
		return nil
	}
	serial := string(cert.SerialNumber.Bytes())
	switch old, seen := e.issued[serial]; {
	case seen && (expired || bytes.Equal(old.der, cert.Raw)):
		return nil
	case seen && !old.notAfter.Before(e.now):
		return fmt.Errorf("%s and %s contain different certificates with the serial number %x: import only one of them", old.file, file, cert.SerialNumber)
	}
	if !expired {
		if err := cmp.Or(command.CheckImportedCertificate(cert.Raw), e.crl.checkScope(cert)); err != nil {
			return fmt.Errorf("%s: certificate %s: %w", file, userinput.Described(cert), err)
		}
		if e.unexpired++; e.unexpired > MaxExistingCertificates {
			return fmt.Errorf("the files contain more than %d unexpired certificates: import them in several runs", MaxExistingCertificates)
		}
	}
	e.issued[serial] = existingCertificate{file, cert.Raw, cert.NotAfter}
	return nil
}

// OtherCAs returns the certificates that the CA did not sign, except those of its own chain.
func (e *ExistingCertificates) OtherCAs() []FileCertificate {
	others := slices.Clone(e.others)
	for below := []*x509.Certificate{e.ca}; len(below) > 0; {
		child := below[0]
		below = below[1:]
		others = slices.DeleteFunc(others, func(c FileCertificate) bool {
			parent := c.Cert.IsCA && SignedBy(child, c.Cert)
			if parent && !slices.ContainsFunc(below, c.Cert.Equal) {
				below = append(below, c.Cert)
			}
			return parent
		})
	}
	return others
}

// Batches returns the DER certificates in batches for command.ImportCertificates, and how many
// expired ones it omitted.
//
// An approval covers the hashes of the batches, so those must not change while certificates expire.
// Certificates are therefore sorted by descending expiry, and a batch is omitted only as a whole.
func (e *ExistingCertificates) Batches() (batches [][][]byte, omitted int, err error) {
	certs := slices.SortedFunc(maps.Values(e.issued), func(a, b existingCertificate) int {
		return cmp.Or(b.notAfter.Compare(a.notAfter), bytes.Compare(a.der, b.der))
	})
	for len(certs) > 0 && !certs[0].notAfter.Before(e.now) {
		var batch [][]byte
		for size := 0; len(certs) > 0 && len(batch) < command.MaxImportBatchItems; certs = certs[1:] {
			der := certs[0].der
			if command.CheckImportedCertificate(der) != nil { // Add accepts it only if it has expired
				omitted++
				continue
			}
			if size += len(der); size > command.MaxImportBatchBytes {
				break
			}
			batch = append(batch, der)
		}
		batches = append(batches, batch)
	}
	if len(batches) > command.MaxImportBatches {
		return nil, 0, fmt.Errorf("the certificates need %d batches and the limit is %d: import them in several runs", len(batches), command.MaxImportBatches)
	}
	return batches, omitted + len(certs), nil
}
