package issuing

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A HandshakeProof states that the caller of a renewal used a certificate's key in a TLS handshake
// with this node. No other node can verify that, so it must not leave the process.
type HandshakeProof struct {
	Certificate []byte // DER

	// A handshake does not cover the CSR, so a proxy that adds its client certificate to requests would
	// renew it for its users' keys. The proof therefore counts only for this issuer and profile.
	Issuer  lifecycle.KeyID
	Profile string

	// Implicit is set if the caller asked to enroll. It may then want another certificate than a
	// successor, so a request whose only name is another common name is refused.
	Implicit bool
}

func (p *HandshakeProof) verify(stored *x509.Certificate) error {
	if !bytes.Equal(p.Certificate, stored.Raw) {
		return &authority.Denied{Why: "the TLS client certificate differs from the one that was issued with its serial number"}
	}
	return nil
}

// checkRequest checks the scope of the proof, and that csr has the alternative names of cert or none.
// It does not compare subjects, because clients repeat attributes that the profile has dropped.
func (p *HandshakeProof) checkRequest(row *lifecycle.Certificate, cert *x509.Certificate, csr *pki.Request) error {
	if row.Issuer != p.Issuer || row.Profile != p.Profile {
		return &authority.Denied{Why: fmt.Sprintf("certificate %s is not from issuer %s with profile %s", row.Serial, p.Issuer, p.Profile)}
	}
	if !csr.Names.Empty() && !repeatsNames(csr.Names, cert) {
		return authority.Refuse(state.Invalid, "to change them, enroll again", "the request's alternative names differ from those of certificate %s", row.Serial)
	}
	if p.Implicit && csr.Names.Empty() && !repeatsCommonName(csr.CommonName, cert) {
		return authority.Refuse(state.Invalid, "to change it, enroll again", "the request's common name %.80q is not a name of certificate %s", csr.CommonName, row.Serial)
	}
	return nil
}

// repeatsCommonName reports whether requested is empty, or any spelling of a name of cert.
func repeatsCommonName(requested string, cert *x509.Certificate) bool {
	n := pki.CertificateNames(cert)
	issued := slices.Concat([]string{"", cert.Subject.CommonName}, n.DNS, n.IPs, n.URIs, n.Emails, n.UPNs)
	return slices.ContainsFunc(issued, func(name string) bool { return pki.SameName(requested, name) })
}

// repeatsNames reports whether requested has the names of cert in any order and spelling. It may omit
// what issuance can add: URIs, UPNs, and a sole DNS name that extends the common name.
func repeatsNames(requested pki.Names, cert *x509.Certificate) bool {
	issued := pki.CertificateNames(cert)
	extendsCommonName := len(issued.DNS) == 1 && strings.HasPrefix(issued.DNS[0], strings.ToLower(cert.Subject.CommonName)+".")
	if len(requested.DNS) == 0 && extendsCommonName {
		requested.DNS = issued.DNS
	}
	requested.DNS = slices.Clone(requested.DNS)
	for i, name := range requested.DNS {
		requested.DNS[i] = strings.TrimSuffix(name, ".")
	}
	requested, err := requested.Plus(pki.Names{URIs: issued.URIs, UPNs: issued.UPNs}).Normalize()
	if err != nil {
		return false
	}
	byKind := func(n pki.Names) [][]string { return [][]string{n.DNS, n.IPs, n.URIs, n.Emails, n.UPNs} }
	return slices.EqualFunc(byKind(requested), byKind(issued), func(a, b []string) bool {
		return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
	})
}
