package issuing

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Renewal is a request for the successor of a certificate. A signature with the key of
// the old certificate is the only credential it needs, but its requester must still be
// allowed to sign with the issuer.
type Renewal struct {
	Serial     lifecycle.Serial
	CSR        []byte // of the successor; may have the same key
	Proof      []byte // signature over RenewalStatement: ASN.1 for ECDSA, PKCS #1 v1.5 with SHA-256 for RSA
	At         lifecycle.Instant
	RequestID  string
	TTL        lifecycle.Milliseconds
	ReceivedAt time.Duration
	Remote     string

	// Authenticate returns the caller. It is called only if the certificate is a person's, one of its
	// sources is compromised or its profile uses claims, and may be nil.
	Authenticate func() (authority.Caller, error)

	DiscardsKey bool // the caller will erase the key of the old certificate

	Handshake *HandshakeProof // if set, it replaces Proof and At
}

// maxProofAge is the largest difference between the time in a proof and this node's clock.
// It tolerates clocks that drift, and a copied proof soon becomes useless. Within that time
// a copied proof can renew the certificate again, but only for the same key.
const maxProofAge = 5 * lifecycle.Minute

// RenewalStatement returns the text that the proof signs. Its first line says what it is
// for, so that the signature is valid for nothing else. The certificate's hash also
// identifies the cluster.
func RenewalStatement(cert []byte, requestID string, at lifecycle.Instant, csr []byte) []byte {
	return fmt.Appendf(nil, "chancery-renewal/1\ncertificate-sha256: %x\nrequest: %s\nat: %s\ncsr-sha256: %x\n",
		sha256.Sum256(cert), requestID, at, sha256.Sum256(csr))
}

// Renew issues the successor of a certificate under the same issuer and profile, with
// the same subject and names and, unless r has a TTL, the same lifetime.
func (s *Service) Renew(ctx context.Context, r Renewal) (is *Issued, err error) {
	v := s.Ledger.View()
	old, cert, err := s.checkRenewal(v, &r)
	if err != nil {
		return nil, err
	}
	defer func() { s.count(string(old.Issuer), old.Profile, is, err) }()
	if err := r.checkDiscardedKey(v, old.Requester, cert); err != nil {
		return nil, err
	}
	order := Order{Caller: authority.Caller{Principal: old.Requester, Remote: r.Remote}, RequestID: r.RequestID, ReceivedAt: r.ReceivedAt,
		Issuer: string(old.Issuer), Profile: old.Profile, CSR: r.CSR, TTL: r.TTL, Replaces: &r.Serial}
	if order.lifetime, err = storedLifetime(v, old); err != nil {
		return nil, err
	}
	digest := order.digest()
	csr, err := pki.ParseCSR(r.CSR)
	if err != nil {
		return nil, authority.Refuse(state.Invalid, "chancery cert renew makes one", "%v", err)
	}
	if r.Handshake != nil {
		if err := r.Handshake.checkRequest(old, cert, csr); err != nil {
			return nil, err
		}
	}
	req := csr.Renewing(cert, true)
	is, err = s.issueSuccessor(ctx, &r, old, issuance{Order: order, request: req, digest: digest[:], verb: "cert.renew"})
	return is.withWarnings(req, csr), err
}

// issueSuccessor issues base as the successor of old, or returns the certificate of an earlier attempt.
func (s *Service) issueSuccessor(ctx context.Context, r *Renewal, old *lifecycle.Certificate, base issuance) (*Issued, error) {
	digest, checked := [sha256.Size]byte(base.digest), s.activeVersion(base.Issuer)
	outage, denied := s.chooseCredential(r, old, checked, &base.Order)
	if denied == nil {
		if done, err := s.replay(ctx, &base.Order, digest, base.verb); done != nil || err != nil {
			return done, err
		}
	}
	return s.retryAfterRotation(ctx, &base.Order, digest, base.verb, func(version uint64) (*Issued, error) {
		if version == 0 {
			return nil, authority.Refuse(state.NoActiveVersion, "chancery key show "+string(old.Issuer), "issuer %s signs nothing now", old.Issuer)
		}
		if version != checked {
			checked = version
			outage, denied = s.chooseCredential(r, old, version, &base.Order)
		}
		if denied != nil {
			return nil, denied
		}
		is, err := s.issue(ctx, new(base)) // each attempt has its own draft
		if err != nil && outage != nil {
			return nil, outage // with the claims, a retry may succeed
		}
		return is, err
	})
}

// chooseCredential sets what authorizes the order: the key of old, unless a source of old or its
// profile requires the requester's credential. outage is as in requesterWithClaims.
func (s *Service) chooseCredential(r *Renewal, old *lifecycle.Certificate, version uint64, o *Order) (outage, err error) {
	v := s.Ledger.View()
	o.Caller, o.renews = authority.Caller{Principal: old.Requester, Remote: o.Caller.Remote}, old
	why, err := v.RenewalNeedsCredentials(old, version)
	if err != nil {
		return nil, err
	}
	if why != "" {
		caller, err := r.requester(old, why)
		if err == nil {
			o.Caller, o.renews = caller, nil
		}
		return nil, err
	}
	caller, outage := r.requesterWithClaims(v, old)
	if caller != nil {
		o.Caller, o.renews = *caller, nil
	}
	return outage, nil
}

// requester authenticates the caller, who must be the requester of old. why is the reason that the
// key of old is not enough.
func (r *Renewal) requester(old *lifecycle.Certificate, why string) (caller authority.Caller, err error) {
	if r.Authenticate != nil {
		if caller, err = r.Authenticate(); err != nil && !errors.Is(err, authority.ErrUnauthenticated) {
			return caller, err
		}
	}
	if err == nil && caller.Principal == old.Requester && (old.Person == "" || caller.Owner().Same(old.Owner())) {
		return caller, nil
	}
	renew := "chancery cert renew"
	if old.SSH() {
		renew = "chancery ssh renew"
	}
	if old.Person != "" {
		return caller, authority.Refuse(state.Denied, fmt.Sprintf("run chancery login --sso %s --principal %s, then %s", old.Person.Provider(), old.Requester, renew),
			"%s; renewing it requires that person's login as %s", why, old.Requester)
	}
	return caller, authority.Refuse(state.Denied, "run "+renew+" again with a credential of "+old.Requester,
		"%s; renewing it requires a valid credential of %s, and the request has none", why, old.Requester)
}

// requesterWithClaims returns the caller if the profile of old uses claims, and the request has a valid
// JWT of old's requester. Otherwise the key alone must do, and the profile refuses what needs a claim.
// outage is why the JWT could not be checked.
func (r *Renewal) requesterWithClaims(v *state.View, old *lifecycle.Certificate) (_ *authority.Caller, outage error) {
	if profile, err := Profile(v, old.Profile); err == nil && r.Authenticate != nil && profile.UsesClaims(requester(v, old.Issuer, old.Requester)) {
		switch caller, err := r.Authenticate(); {
		case err == nil && caller.Principal == old.Requester && caller.Claims != nil:
			return &caller, nil
		case !errors.Is(err, authority.ErrUnauthenticated):
			outage = err
		}
	}
	return nil, outage
}

// checkRenewal finds the certificate to renew and checks the proof. Apply does not verify a CA's
// signature, so the record counts only once this node has.
func (s *Service) checkRenewal(v *state.View, r *Renewal) (*lifecycle.Certificate, *x509.Certificate, error) {
	old, err := v.Certificate(r.Serial)
	if err != nil {
		return nil, nil, err
	}
	der, err := v.CertificateDER(r.Serial)
	if err != nil {
		return nil, nil, err
	}
	if der == nil {
		return nil, nil, authority.Refuse(state.CertificateNotFound, "chancery cert issue", "serial %s: %s", r.Serial, UntrackedRenewalRule)
	}
	if old == nil || old.Profile == lifecycle.ProfileCA || old.Profile == lifecycle.ProfileOCSP || old.NodeTLS() || old.SSH() {
		return nil, nil, authority.Refuse(state.CertificateNotFound, "chancery cert list", "no certificate with serial %s can be renewed", r.Serial)
	}
	if old.Test {
		return nil, nil, authority.Refuse(state.CertificateRefused, "the cluster replaces them by itself, and the consumer's agent fetches the new ones",
			"certificate %s is a test certificate, and those cannot be renewed", r.Serial)
	}
	cert, err := userinput.ParseCertificate(der)
	if err != nil {
		return nil, nil, fmt.Errorf("read certificate %s: %w", r.Serial, err)
	}
	now := s.now()
	if err := r.verify(cert, now); err != nil {
		return nil, nil, err
	}
	if err := s.verifyRecorded(v, old, cert); err != nil {
		return nil, nil, err
	}
	revocation, err := revocationOf(v, old)
	switch {
	case err != nil:
		return nil, nil, err
	case revocation != nil:
		return nil, nil, authority.Refuse(state.CertificateRevoked, "chancery cert issue", "certificate %s was revoked at %s (%s)", r.Serial, revocation.At, revocation.Reason)
	case old.CA || cert.IsCA:
		return nil, nil, authority.Refuse(state.CertificateRefused, "chancery cert sign --profile "+old.Profile, "a CA certificate cannot be renewed with its key alone")
	case now > old.NotAfter:
		return nil, nil, authority.Refuse(state.CertificateExpired, "chancery cert issue", "certificate %s ended at %s: it can no longer ask for itself", r.Serial, old.NotAfter)
	}
	return old, cert, nil
}

// verifyRecorded checks that the CA key in a certificate's row has signed it.
func (s *Service) verifyRecorded(v *state.View, row *lifecycle.Certificate, cert *x509.Certificate) error {
	if ca := v.CACertByKID(row.IssuerKID); ca != nil {
		parent, err := pki.ParseCA(ca.DER)
		if err != nil {
			return fmt.Errorf("read the CA certificate of %s: %w", ca.KID, err)
		}
		if parent.CheckSignature(cert.SignatureAlgorithm, cert.RawTBSCertificate, cert.Signature) == nil {
			return nil
		}
	}
	s.Logger.Error("the log has a certificate that its CA did not sign; a leader may be compromised", "serial", row.Serial, "issuer", row.Issuer, "index", row.Index)
	return authority.Refuse(state.CertificateRefused, "chancery cert revoke "+row.Serial.String(),
		"cannot renew certificate %s: it is recorded, but issuer %s did not sign it", row.Serial, row.Issuer)
}

// revocationOf returns a certificate's revocation or hold, including one from before it had a row.
func revocationOf(v *state.View, row *lifecycle.Certificate) (*lifecycle.CertRevocation, error) {
	if row.Revocation != nil {
		return row.Revocation, nil
	}
	r, err := v.Untracked(lifecycle.UntrackedID{KID: row.IssuerKID, Serial: lifecycle.NewRawSerial(row.Serial[:])})
	if r == nil {
		return nil, err
	}
	return &r.CertRevocation, nil
}

func (r *Renewal) checkDiscardedKey(v *state.View, requester string, old *x509.Certificate) error {
	if !r.DiscardsKey {
		return nil
	}
	return checkKeyReplaceable(v, requester, authority.SPKIHash(old.RawSubjectPublicKeyInfo), "the renewal would erase the certificate's key")
}

// checkFresh checks that the proof is recent.
func (r *Renewal) checkFresh(now lifecycle.Instant) error {
	if skew := r.At - now; skew > lifecycle.Instant(maxProofAge) || -skew > lifecycle.Instant(maxProofAge) {
		return &authority.Denied{Why: fmt.Sprintf("the proof is of %s and it is %s: set the clock, or make a new proof", r.At, now)}
	}
	return nil
}

// verify checks that the proof is recent and was made with the key of cert.
func (r *Renewal) verify(cert *x509.Certificate, now lifecycle.Instant) error {
	if r.Handshake != nil {
		return r.Handshake.verify(cert)
	}
	if err := r.checkFresh(now); err != nil {
		return err
	}
	if err := checkProof(cert, RenewalStatement(cert.Raw, r.RequestID, r.At, r.CSR), r.Proof); err != nil {
		return &authority.Denied{Why: fmt.Sprintf("the proof was not made with the key of certificate %x", cert.SerialNumber.Bytes())}
	}
	return nil
}

// checkProof verifies a signature over a message with a certificate's key.
func checkProof(cert *x509.Certificate, message, signature []byte) error {
	alg := lifecycle.ES256
	switch kind, err := pki.KeyType(cert.PublicKey); {
	case err != nil:
		return err
	case kind == pki.KeyP384:
		alg = lifecycle.ES384
	case kind == pki.KeyEd25519:
		alg = lifecycle.EdDSA
	case kind != pki.KeyP256:
		alg = lifecycle.RS256
	}
	return hsm.VerifySignature(alg, cert.RawSubjectPublicKeyInfo, hsm.Digest(alg, message), signature)
}
