package publish

import (
	"crypto/sha256"
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// statusBySigner returns the status of one link of a chain that the caller has: whether the CA key
// with this SubjectPublicKeyInfo hash has revoked the serial number, or is itself distrusted. It
// ignores that key's certificates, because only the caller knows which of them is in the chain.
// The answer is never Good, because a serial number does not prove what the key has signed.
func statusBySigner(view *state.View, keyHash [sha256.Size]byte, serial lifecycle.RawSerial, now lifecycle.Instant, fresh bool) (Certificate, error) {
	out := Certificate{Answer: absent(fresh)}
	operated := false
	for _, ca := range view.CACerts("") {
		if !hasKey(ca.DER, keyHash) {
			continue
		}
		out.Issuer, out.IssuerKID = ca.Issuer, ca.KID
		out.IssuerIsRoot = ca.IsRoot() && view.CATrusted(ca, now)
		operated = view.OperatedCA(ca.KID) != nil
		listed, err := view.RevocationByID(lifecycle.UntrackedID{KID: ca.KID, Serial: serial})
		if err != nil {
			return out, fmt.Errorf("look up a revocation: %w", err)
		}
		out.addRevocation(listed, fresh)
		out.addRevocation(view.CACompromise(ca), fresh)
		if key := KIDStatus(view, ca.KID, fresh); key.Answer == Revoked && operated {
			out.addRevocation(&lifecycle.CertRevocation{Reason: key.Reason, At: key.SinceAt}, fresh)
		}
	}
	for _, row := range view.KnownParentCRLs() {
		if !hasKey(row.Parent, keyHash) {
			continue
		}
		crl, err := lifecycle.ReadCRL(row.DER) // at most command.MaxParentCRLBytes
		if err != nil {
			return out, fmt.Errorf("look up a revocation: %w", err)
		}
		for _, e := range crl.Entries {
			if e.Serial != serial {
				continue
			}
			released := false
			if operated && e.Reason == lifecycle.CertificateHold {
				released, err = view.HoldReleased(lifecycle.UntrackedID{KID: out.IssuerKID, Serial: serial}, e.At)
			}
			if err != nil {
				return out, fmt.Errorf("look up a revocation: %w", err)
			}
			if !released {
				out.addRevocation(&lifecycle.CertRevocation{Reason: e.Reason, At: e.At}, fresh)
			}
		}
	}
	return out, nil
}

// addRevocation applies r, which may be nil, unless c is already revoked permanently.
func (c *Certificate) addRevocation(r *lifecycle.CertRevocation, fresh bool) {
	switch {
	case r == nil || c.Answer == Revoked:
	case r.Reason != lifecycle.CertificateHold:
		c.Answer, c.Revocation = Revoked, r
	case fresh:
		c.Answer, c.Revocation = OnHold, r
	}
}

func hasKey(der []byte, hash [sha256.Size]byte) bool {
	facts, err := lifecycle.ReadCertificate(der)
	return err == nil && sha256.Sum256(facts.SPKI) == hash
}
