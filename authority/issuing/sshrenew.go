package issuing

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// SSHRenewal is a Renewal of an SSH host certificate. It has no CSR, because the key stays the same.
type SSHRenewal struct {
	Serial       lifecycle.Serial
	Proof        []byte // SSH signature (RFC 4253 section 6.6) over SSHRenewalStatement
	At           lifecycle.Instant
	RequestID    string
	TTL          lifecycle.Milliseconds // 0 = the old certificate's lifetime
	ReceivedAt   time.Duration
	Remote       string
	Authenticate func() (authority.Caller, error) // as in Renewal
}

// SSHRenewalStatement returns the text that the proof signs. cert is in the SSH wire format.
//
// sshd signs with the same key for every client that connects, but only a hash or data that begins
// with a binary length. The statement is longer than any hash, and begins with text.
func SSHRenewalStatement(cert []byte, requestID string, at lifecycle.Instant) []byte {
	return fmt.Appendf(nil, "chancery-ssh-renewal/1\ncertificate-sha256: %x\nrequest: %s\nat: %s\n", sha256.Sum256(cert), requestID, at)
}

// RenewSSH issues the successor of an SSH host certificate with the same key, names, CA and profile
// and, unless in has a TTL, the same lifetime.
func (s *Service) RenewSSH(ctx context.Context, in SSHRenewal) (is *Issued, err error) {
	v := s.Ledger.View()
	r := &Renewal{Serial: in.Serial, Proof: in.Proof, At: in.At, RequestID: in.RequestID, Authenticate: in.Authenticate}
	old, cert, err := s.authenticateSSHRenewal(v, r)
	if err != nil {
		return nil, err
	}
	if err := s.checkSSHRenewable(v, old, cert); err != nil {
		return nil, err
	}
	defer func() { s.count(string(old.Issuer), old.Profile, is, err) }()
	order := Order{Caller: authority.Caller{Principal: old.Requester, Remote: in.Remote}, RequestID: in.RequestID, ReceivedAt: in.ReceivedAt,
		Issuer: string(old.Issuer), Profile: old.Profile, TTL: in.TTL, Replaces: &in.Serial, lifetime: keptLifetime{ttl: lifetimeFrom(old.Serial, old.NotAfter)}}
	digest := order.digest()
	return s.issueSuccessor(ctx, r, old, issuance{Order: order, digest: digest[:], verb: "ssh.renew", ssh: &SSHOrder{PublicKey: cert.Key, Hosts: old.Hosts}})
}

// authenticateSSHRenewal finds the certificate to renew and checks the proof.
func (s *Service) authenticateSSHRenewal(v *state.View, r *Renewal) (*lifecycle.Certificate, *ssh.Certificate, error) {
	old, err := v.Certificate(r.Serial)
	if err != nil {
		return nil, nil, err
	}
	blob, err := v.CertificateDER(r.Serial)
	if err != nil {
		return nil, nil, err
	}
	if old == nil || blob == nil || !old.SSH() {
		return nil, nil, authority.Refuse(state.CertificateNotFound, "issue a new one with chancery ssh sign; a certificate has no record if a restore lost it, or if its profile has store = false",
			"the cluster has no record of SSH certificate %s, so its key cannot renew it", r.Serial)
	}
	parsed, err := ssh.ParsePublicKey(blob)
	if err != nil {
		return nil, nil, fmt.Errorf("read certificate %s: %w", r.Serial, err)
	}
	cert, ok := parsed.(*ssh.Certificate)
	if !ok {
		return nil, nil, fmt.Errorf("read certificate %s: the record contains a plain %s key", r.Serial, parsed.Type())
	}
	if err := r.checkFresh(s.now()); err != nil {
		return nil, nil, err
	}
	var proof ssh.Signature
	if ssh.Unmarshal(r.Proof, &proof) == nil && proof.Format == ssh.KeyAlgoRSA {
		return nil, nil, &authority.Denied{Why: "the proof uses SHA-1: sign it with rsa-sha2-256 or rsa-sha2-512"}
	}
	if cert.Key.Verify(SSHRenewalStatement(blob, r.RequestID, r.At), &proof) != nil {
		return nil, nil, &authority.Denied{Why: "the proof was not made with the key of certificate " + r.Serial.String()}
	}
	return old, cert, nil
}

// checkSSHRenewable refuses a certificate that its key cannot renew. Apply verifies neither the CA's
// signature nor the key ID, which binds the requester and the whole serial number, so the record
// counts only once this node has.
func (s *Service) checkSSHRenewable(v *state.View, old *lifecycle.Certificate, cert *ssh.Certificate) error {
	if p, err := authority.IdentifySSHCertificate(v, cert); err != nil || p.ID.KID != old.IssuerKID || cert.KeyId != pki.PersonSSHKeyID(old.Requester, old.Person, old.Serial) {
		if err != nil && authority.CodeOf(err) == "" {
			return err
		}
		s.Logger.Error("the log has an SSH certificate that its CA did not sign as recorded; a leader may be compromised", "serial", old.Serial, "key", old.Issuer, "index", old.Index)
		return authority.Refuse(state.CertificateRefused, "chancery cert revoke "+old.Serial.String(),
			"cannot renew certificate %s: it is recorded, but %s did not sign it for %s", old.Serial, old.Issuer, old.Requester)
	}
	revocation, err := revocationOf(v, old)
	if err != nil {
		return err
	}
	sign := "issue a new one: chancery ssh sign " + string(old.Issuer)
	switch ca := v.SSHCARevocation(old.IssuerKID); {
	case cert.CertType != ssh.HostCert:
		return authority.Refuse(state.CertificateRefused, sign, "certificate %s is a user certificate, and only a host certificate can be renewed with its key", old.Serial)
	case revocation != nil:
		return authority.Refuse(state.CertificateRevoked, sign, "certificate %s was revoked at %s (%s)", old.Serial, revocation.At, revocation.Reason)
	case ca != nil && ca.Reason == lifecycle.CertificateHold: // not CertificateRevoked, which would stop every host's daemon
		return authority.Refuse(state.CertificateRefused, "chancery key show "+string(old.Issuer), "the CA key that signed certificate %s has been on hold since %s", old.Serial, ca.At)
	case ca != nil:
		return authority.Refuse(state.CertificateRevoked, sign, "the CA key that signed certificate %s was revoked at %s (%s)", old.Serial, ca.At, ca.Reason)
	case s.now() > old.NotAfter:
		return authority.Refuse(state.CertificateExpired, sign, "certificate %s expired at %s and can no longer be renewed", old.Serial, old.NotAfter)
	}
	return nil
}
