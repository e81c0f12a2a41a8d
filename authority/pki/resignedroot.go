package pki

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// CheckResignedRoot validates a new certificate for the key of a root. It must be valid for
// everything that the current one is, and for nothing else.
func CheckResignedRoot(der, current []byte, now lifecycle.Instant) error {
	old, err := ParseCA(current)
	if err != nil {
		return err
	}
	ca, err := CheckExistingCA([][]byte{der}, now)
	if err != nil {
		return err
	}
	switch cert := ca.Cert; {
	case !bytes.Equal(cert.RawSubject, old.RawSubject):
		return fmt.Errorf("the certificate must keep the subject %q, with the same encoding", old.Subject)
	case !cert.NotAfter.After(old.NotAfter):
		return fmt.Errorf("the certificate must expire after the current one, which is valid until %s", old.NotAfter.Format(time.RFC3339))
	case !SignedBy(cert, old):
		return errors.New("the certificate is not signed by the root's own key")
	case !bytes.Equal(cert.SubjectKeyId, old.SubjectKeyId):
		return errors.New("the certificate must keep the subject key identifier")
	case PinsIssuer(old) && cert.SerialNumber.Cmp(old.SerialNumber) != 0:
		return errors.New("the certificate must keep the serial number, because certificates below this root refer to it")
	}
	if id := slices.Concat(missingExtensions(old, ca.Cert), missingExtensions(ca.Cert, old)); len(id) > 0 {
		return fmt.Errorf("the certificate must keep the root's extensions, but %s differs", id[0])
	}
	return nil
}

// missingExtensions lists the extensions of a that b does not have with the same value. It ignores key
// identifiers, which OpenSSL adds or rewrites when it signs.
func missingExtensions(a, b *x509.Certificate) (ids []asn1.ObjectIdentifier) {
	for _, e := range a.Extensions {
		isKeyID := e.Id.Equal(asn1.ObjectIdentifier{2, 5, 29, 14}) || e.Id.Equal(asn1.ObjectIdentifier{2, 5, 29, 35})
		same := func(other pkix.Extension) bool {
			return other.Id.Equal(e.Id) && other.Critical == e.Critical && bytes.Equal(other.Value, e.Value)
		}
		if !isKeyID && !slices.ContainsFunc(b.Extensions, same) {
			ids = append(ids, e.Id)
		}
	}
	return ids
}
