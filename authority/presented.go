package authority

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"slices"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// PresentedCertificate is a certificate from a caller whose signature by one of the cluster's
// CA keys has been verified. Exactly one of Cert and SSH is set.
type PresentedCertificate struct {
	Cert   *x509.Certificate
	SSH    *ssh.Certificate
	Issuer lifecycle.KeyID
	ID     lifecycle.UntrackedID
}

func (p PresentedCertificate) name() string {
	if p.SSH != nil {
		return p.SSH.KeyId
	}
	return p.Cert.Subject.CommonName
}

// row returns the certificate's row, or nil if it has none.
func (p PresentedCertificate) row(v *state.View) (*lifecycle.Certificate, error) {
	serial, _ := lifecycle.SerialOf(p.ID.Serial.Bytes()) // no row has the zero serial
	row, err := v.Certificate(serial)
	if row == nil || row.IssuerKID != p.ID.KID {
		return nil, err
	}
	return row, nil
}

// Revocation returns the certificate's revocation or hold, or nil if there is none.
func (p PresentedCertificate) Revocation(v *state.View) (*lifecycle.CertRevocation, error) {
	switch row, err := p.row(v); {
	case err != nil:
		return nil, err
	case row != nil:
		return row.Revocation, nil
	}
	r, err := v.Untracked(p.ID)
	if r == nil {
		return nil, err
	}
	return &r.CertRevocation, nil
}

// item returns the part of a revocation that describes the certificate.
func (p PresentedCertificate) item(reason lifecycle.Reason) command.UntrackedItem {
	it := command.UntrackedItem{ID: p.ID, Reason: reason}
	if p.SSH == nil {
		hash := sha256.Sum256(p.Cert.RawSubjectPublicKeyInfo)
		it.SPKIHash, it.NotAfter = hash[:], lifecycle.Instant(p.Cert.NotAfter.UnixMilli())
		return it
	}
	key := p.SSH.Key.Marshal()
	hash := sha256.Sum256(key)
	it.SPKIHash = hash[:]
	if p.SSH.ValidBefore <= uint64(command.MaxInstant)/1000 { // otherwise it never expires
		it.NotAfter = lifecycle.Instant(p.SSH.ValidBefore) * 1000
	}
	if reason.IsCompromise() {
		it.SSHKey = key
	}
	if p.SSH.Serial == 0 {
		it.SSHKeyID = []byte(p.SSH.KeyId)
	}
	return it
}

// IdentifyCertificate finds the CA key that signed a certificate.
func IdentifyCertificate(v *state.View, cert *x509.Certificate) (PresentedCertificate, error) {
	facts, err := lifecycle.ReadCertificate(cert.Raw)
	if err != nil {
		return PresentedCertificate{}, Refuse(state.Invalid, "", "certificate %q: %v", cert.Subject, err)
	}
	ca, err := signingCA(v, cert)
	var own *lifecycle.CACert // the CA that cert is for
	if ca == nil && cert.IsCA {
		key := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
		own = v.CAByPublicKey(key[:])
	}
	switch {
	case err != nil:
		return PresentedCertificate{}, err
	case ca == nil && own != nil:
		return PresentedCertificate{}, Refuse(state.CertificateNotFound, "to stop that CA and see what its parent must revoke: "+hint.RevokeCAKey(v, own)+" --reason REASON --distrust",
			"this cluster did not issue the certificate %q: an offline or external CA signed it for %s", cert.Subject, own.Issuer)
	case ca == nil && v.Cluster().Recovery != nil:
		return PresentedCertificate{}, Refuse(state.CertificateNotFound, "if the recovery lost the issuing CA, revoke that CA's certificate: chancery cert revoke FILE --ca-cert --reason cessationOfOperation",
			"the cluster does not have the CA %q, which signed the certificate %q", cert.Issuer, cert.Subject)
	case ca == nil:
		return PresentedCertificate{}, Refuse(state.CertificateNotFound, "chancery issuer list",
			"this cluster did not issue the certificate %q: none of its CA keys signed it (issuer %q)", cert.Subject, cert.Issuer)
	case pki.SignedBy(cert, cert):
		return PresentedCertificate{}, Refuse(state.Invalid, "remove it from trust stores, and run chancery key revoke "+string(ca.Issuer), "a root's own certificate cannot be put on a CRL")
	}
	return PresentedCertificate{Cert: cert, Issuer: ca.Issuer, ID: lifecycle.UntrackedID{KID: ca.KID, Serial: lifecycle.NewRawSerial(facts.Serial)}}, nil
}

// signingCA returns the CA whose key signed a certificate, or nil.
func signingCA(v *state.View, cert *x509.Certificate) (*lifecycle.CACert, error) {
	signed := func(der []byte) bool {
		parent, err := userinput.ParseCertificate(der)
		return err == nil && pki.SignedBy(cert, parent)
	}
	all := v.CACerts("")
	if i := slices.IndexFunc(all, func(ca *lifecycle.CACert) bool { return signed(ca.DER) }); i >= 0 {
		return all[i], nil
	}
	for _, ca := range all { // former names are rare, and are read from disk
		former, err := v.FormerCAs(ca)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(former, signed) {
			return ca, nil
		}
	}
	return nil, nil
}

// IdentifySSHCertificate finds the CA key that signed an SSH certificate.
func IdentifySSHCertificate(v *state.View, cert *ssh.Certificate) (PresentedCertificate, error) {
	ca := publish.FindSSHCA(v, cert.SignatureKey)
	if ca == nil {
		return PresentedCertificate{}, Refuse(state.CertificateNotFound, "chancery key list",
			"the certificate %.80q was not issued by Chancery: the cluster has no SSH CA with the key %s", cert.KeyId, ssh.FingerprintSHA256(cert.SignatureKey))
	}
	unsigned := *cert
	unsigned.Signature = nil
	tbs := userinput.EncodableSSHKey(&unsigned).Marshal()
	tbs = tbs[:len(tbs)-4] // the length of the empty signature
	if err := cert.SignatureKey.Verify(tbs, cert.Signature); err != nil {
		return PresentedCertificate{}, Refuse(state.Invalid, "", "the certificate %.80q has an invalid signature", cert.KeyId)
	}
	p, hash := PresentedCertificate{SSH: cert, Issuer: ca.Key, ID: lifecycle.UntrackedID{KID: ca.KID}}, sha256.Sum256(tbs)
	if serial, err := pki.ParseSSHKeyID(cert.KeyId); err == nil && serial.SSH() == cert.Serial {
		p.ID.Serial = lifecycle.NewRawSerial(serial[:])
		if row, err := p.row(v); row == nil || len(row.SPKIHash) == 0 || bytes.Equal(row.TBSHash, hash[:]) {
			return p, err
		}
	}
	// Other CA software may reuse serial numbers; ssh-keygen defaults to 0. The hash gives each
	// certificate its own revocation, and the first byte differs from that of a lifecycle.Serial.
	p.ID.Serial = lifecycle.NewRawSerial(binary.BigEndian.AppendUint64(append([]byte{2}, hash[:15]...), cert.Serial))
	return p, nil
}
