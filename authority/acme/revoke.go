package acme

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"fmt"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

func parse(der []byte) (*x509.Certificate, error) {
	c, err := userinput.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("read a certificate: %w", err)
	}
	return c, nil
}

// change is what the service needs to know of a change that a message asks for.
func change(ctx context.Context, c authority.Caller, m []byte) (authority.Request, error) {
	id, err := uuid.NewV7()
	if err != nil {
		return authority.Request{}, fmt.Errorf("make a request id: %w", err)
	}
	requesttime.From(ctx).SetID(id.String())
	return authority.Request{Caller: c, RequestID: id.String(), Digest: sha256.Sum256(m)}, nil
}

// Revoke revokes a certificate for an account that is authorized to, or for whoever holds the
// certificate's own private key. It runs on the leader.
func (d *Service) Revoke(ctx context.Context, m Message) error {
	s, err := d.verify(ctx, &m)
	if err != nil {
		return err
	}
	var in struct {
		Certificate string `json:"certificate"`
		Reason      int    `json:"reason"`
	}
	if err := s.read(&in); err != nil {
		return err
	}
	reason, err := reasonOf(in.Reason)
	if err != nil {
		return err
	}
	der, err := base64.RawURLEncoding.DecodeString(in.Certificate)
	if err != nil {
		return refuse(Malformed, "certificate is not base64url: %v", err)
	}
	cert, err := parse(der)
	if err != nil {
		return refuse(Malformed, "%v", err)
	}
	var serial lifecycle.Serial
	if cert.SerialNumber.Sign() > 0 && len(cert.SerialNumber.Bytes()) == len(serial) {
		cert.SerialNumber.FillBytes(serial[:])
	}
	v := d.Ledger.View()
	c, err := v.Certificate(serial)
	if err != nil {
		return err
	}
	ours, err := v.CertificateDER(serial)
	switch {
	case err != nil:
		return err
	case c == nil || !bytes.Equal(der, ours): // anybody can write one with this serial
		return d.revokeUntracked(ctx, s, m.Issuer, cert, reason)
	case string(c.Issuer) != m.Issuer:
		return refuse(NotFound, "issuer %s has no such certificate", m.Issuer)
	case c.State == lifecycle.CertRevoked && !escalates(v, c, reason):
		return refuse(AlreadyRevoked, "the certificate was revoked at %s (%s)", c.Revocation.At, c.Revocation.Reason)
	}
	caller := authority.Caller{Principal: c.Requester, Person: c.Person, PersonSub: c.PersonSub, Remote: s.remote}
	if !s.holdsKey(cert) {
		if err := d.authorizeRevocation(v, s, c, reason); err != nil {
			return err
		}
		caller = s.caller()
	} else if c.Instance != "" { // a code key signs any bytes for its signers, and so this request too
		return refuse(Unauthorized, "the cluster signs with this key for others, so a signature does not prove that you have it: "+
			"ask an operator to run chancery cert revoke %s --reason %s", serial, reason)
	}
	req, err := change(ctx, caller, s.payload)
	if err != nil {
		return err
	}
	// Clients revoke the old certificate after a renewal, often without a reason, and keep using the new one.
	opts := authority.RevokeOptions{Exact: reason != lifecycle.KeyCompromise}
	r, err := d.Authority.RevokeCertificatesWith(ctx, req, m.Issuer, []command.RevokeItem{{Serial: serial, Reason: reason}}, opts)
	if err == nil {
		d.awaitFence(ctx, r)
	}
	return err
}

// escalates reports whether a reason says more than the one for which c was revoked.
func escalates(v *state.View, c *lifecycle.Certificate, reason lifecycle.Reason) bool {
	if !c.Revocation.Reason.IsCompromise() {
		return reason.IsCompromise()
	}
	return v.BlocksKey(c, reason) && !v.BlocksKey(c, c.Revocation.Reason)
}

// reasonOf reads a code of RFC 5280 section 5.3.1. A hold is none that a client could end.
func reasonOf(code int) (lifecycle.Reason, error) {
	for _, r := range lifecycle.Reasons {
		if r.Code() == code && r != lifecycle.CertificateHold && r != lifecycle.CACompromise {
			return r, nil
		}
	}
	return "", refuse(BadRevocationReason, "the reason %d is not taken: use 0, 1, 3, 4, 5, 9 or 10", code)
}
