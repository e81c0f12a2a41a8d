package kit

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

const (
	// rootPathLen leaves room for a subordinate CA, such as a service mesh's, below an issuing CA.
	rootPathLen = 2
	// rootBackdate covers an offline machine whose clock is set to local time.
	rootBackdate = 24 * time.Hour

	caUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
)

// Root is the root CA of a new kit.
type Root struct {
	Certificate *x509.Certificate
	Key         crypto.Signer
	KeyURI      string               // if set, the kit stores this instead of Key
	CRL         *x509.RevocationList // the last CRL of an existing root, or nil
}

// GenerateRoot creates a self-signed root with a P-384 key. attributes precede the common name in its
// subject, as in lifecycle.IssuerTerms.Subject.
func GenerateRoot(name string, permitDNS []string, now time.Time, validity time.Duration, attributes ...string) (*Root, error) {
	subject, err := pki.MarshalCASubject(&lifecycle.IssuerTerms{CommonName: name, Subject: attributes})
	if err != nil {
		return nil, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		RawSubject: subject,
		NotBefore:  now.Add(-rootBackdate), NotAfter: now.Add(validity),
		KeyUsage: caUsage, IsCA: true, BasicConstraintsValid: true, MaxPathLen: rootPathLen,
		PermittedDNSDomains: permitDNS, PermittedDNSDomainsCritical: true,
	}
	cert, err := pki.CreateCertificate(template, template, key.Public(), key)
	return &Root{Certificate: cert, Key: key}, err
}

// resignRoot returns root with a later expiry and the same subject, key and extensions.
func resignRoot(root *x509.Certificate, key crypto.Signer, notAfter time.Time) (*x509.Certificate, error) {
	t := &x509.Certificate{RawSubject: root.RawSubject, NotBefore: root.NotBefore, NotAfter: notAfter, ExtraExtensions: root.Extensions}
	// Browsers reject two certificates with one issuer and serial number, so it changes if it can.
	if pki.PinsIssuer(root) {
		t.SerialNumber = root.SerialNumber
	}
	return pki.CreateCertificate(t, t, root.PublicKey, key)
}

func (k *Kit) setRoot(r *Root, permitDNS []string) (err error) {
	c := r.Certificate
	switch {
	case !c.IsCA || !bytes.Equal(c.RawSubject, c.RawIssuer):
		return fmt.Errorf("%s is not a root CA", c.Subject)
	case !keyfile.SameKey(c.PublicKey, r.Key.Public()):
		return fmt.Errorf("the root key does not belong to the certificate of %s", c.Subject)
	case c.KeyUsage != 0 && c.KeyUsage&caUsage != caUsage:
		return fmt.Errorf("the key usage of %s lacks keyCertSign or cRLSign", c.Subject)
	case c.MaxPathLenZero:
		return fmt.Errorf("%s has path length 0, so it cannot sign an issuing CA", c.Subject)
	case len(c.SubjectKeyId) == 0:
		return fmt.Errorf("%s has no subject key identifier, which its CRL requires", c.Subject)
	}
	if k.PermitDNS = permitDNS; len(permitDNS) == 0 {
		k.PermitDNS = c.PermittedDNSDomains
	}
	if !within(c.PermittedDNSDomains, k.PermitDNS) {
		return fmt.Errorf("%s permits only %s", c.Subject, strings.Join(c.PermittedDNSDomains, ", "))
	}
	k.Root, k.root, k.RootKeyURI = c.Raw, c, r.KeyURI
	if r.CRL != nil {
		if err := r.CRL.CheckSignatureFrom(c); err != nil {
			return fmt.Errorf("the CRL is not signed by %s: %w", c.Subject, err)
		}
		if _, err := k.mergeCRL(r.CRL); err != nil {
			return err
		}
	}
	if r.KeyURI == "" {
		k.RootKey, err = x509.MarshalPKCS8PrivateKey(r.Key)
	}
	return err
}

// within reports whether the DNS constraints narrow permit nothing beyond wide. An empty list
// permits every name.
func within(wide, narrow []string) bool {
	if len(wide) == 0 {
		return true
	}
	return len(narrow) > 0 && !slices.ContainsFunc(narrow, func(n string) bool {
		return !slices.ContainsFunc(wide, func(w string) bool {
			n, w := strings.ToLower(n), strings.ToLower(w)
			return n == w || strings.HasSuffix(n, "."+strings.TrimPrefix(w, "."))
		})
	})
}

// Certificate is the record of a CA certificate that the root has signed.
type Certificate struct {
	Serial   string    `json:"serial"` // hex
	Issuer   string    `json:"issuer"` // the cluster's name for the CA
	Subject  string    `json:"subject"`
	KID      string    `json:"kid"`
	NotAfter time.Time `json:"not_after"`
}

// revocation is an entry of the root's CRL. Entries are never removed.
type revocation struct {
	Serial string    `json:"serial"` // hex
	At     time.Time `json:"at"`
	Reason int       `json:"reason"` // RFC 5280 section 5.3.1
}

func (r *record) isRevoked(serial string) bool {
	return slices.ContainsFunc(r.Revocations, func(e revocation) bool { return e.Serial == serial })
}

// isKeyRevoked reports whether any certificate for a key was revoked.
func (r *record) isKeyRevoked(kid string) bool {
	return slices.ContainsFunc(r.Certificates, func(c Certificate) bool { return c.KID == kid && r.isRevoked(c.Serial) })
}

// addCertificate records a certificate, and reports whether it was unknown.
func (r *record) addCertificate(issuer string, c *x509.Certificate) (added bool, err error) {
	serial := c.SerialNumber.Text(16)
	if slices.ContainsFunc(r.Certificates, func(c Certificate) bool { return c.Serial == serial }) {
		if r.lastRecorded(issuer).Serial == serial {
			r.LastSigned[issuer] = c.Raw
		}
		return false, nil
	}
	kid, err := publish.Thumbprint(c.RawSubjectPublicKeyInfo)
	if err != nil {
		return false, err
	}
	r.Certificates = append(r.Certificates, Certificate{serial, issuer, userinput.FormatName(c.Subject), kid, c.NotAfter})
	r.LastSigned[issuer] = c.Raw
	return true, nil
}

// lastRecorded returns an issuer's newest record, or zero if the root has never signed it.
func (r *record) lastRecorded(issuer string) Certificate {
	for _, c := range slices.Backward(r.Certificates) {
		if c.Issuer == issuer {
			return c
		}
	}
	return Certificate{}
}

// mergeCRL adds the entries and number of a verified CRL, and reports whether the record lacked any.
func (r *record) mergeCRL(crl *x509.RevocationList) (changed bool, err error) {
	if crl.Number != nil {
		if crl.Number.Sign() < 0 || crl.Number.BitLen() > 62 {
			return false, errors.New("the CRL number must be below 2^62")
		}
		changed = crl.Number.Uint64() > r.CRLNumber
		r.CRLNumber = max(r.CRLNumber, crl.Number.Uint64())
	}
	known := map[string]bool{}
	for _, e := range r.Revocations {
		known[e.Serial] = true
	}
	for _, e := range crl.RevokedCertificateEntries {
		if serial := e.SerialNumber.Text(16); !known[serial] {
			r.Revocations = append(r.Revocations, revocation{serial, e.RevocationTime, e.ReasonCode})
			known[serial], changed = true, true
		}
	}
	return changed, nil
}

// signCRL signs the next CRL, with every recorded revocation.
func (r *record) signCRL(root *x509.Certificate, key crypto.Signer, thisUpdate, nextUpdate time.Time) ([]byte, error) {
	r.CRLNumber++
	list := &x509.RevocationList{Number: new(big.Int).SetUint64(r.CRLNumber), ThisUpdate: thisUpdate, NextUpdate: nextUpdate}
	for _, e := range r.Revocations {
		serial, ok := new(big.Int).SetString(e.Serial, 16)
		if !ok {
			return nil, fmt.Errorf("the kit has the invalid serial number %q", e.Serial)
		}
		if e.At.After(thisUpdate) { // it was recorded with a wrong clock
			e.At = thisUpdate
		}
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: serial, RevocationTime: e.At, ReasonCode: e.Reason})
	}
	issuer := *root
	issuer.KeyUsage = cmp.Or(root.KeyUsage, caUsage) // a root without the extension has every usage
	return x509.CreateRevocationList(rand.Reader, list, &issuer, key)
}
