package public

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/pem"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

var (
	certType = []string{wire.TypeCertificate}
	// for answers that change seldom, where a change should be seen soon; asking again costs
	// a conditional request
	briefly = []string{"public, max-age=60"}
)

// issuerFile serves the CA certificate of one instance, {kid}.crt, to which the AIA extension
// points, and chain.pem with those of all instances. A CA certificate is signed, so a
// verifier that has the root needs no TLS to get it. A root is trusted because of its source,
// so it needs TLS, except under the name {kid}.crt, where simple verifiers look for it.
func (c *call) issuerFile() error {
	if c.r.PathValue("file") == "spiffe.json" {
		return c.spiffeBundle(lifecycle.KeyID(c.r.PathValue("name")))
	}
	snap, err := c.read()
	if err != nil {
		return err
	}
	name, file := lifecycle.KeyID(c.r.PathValue("name")), c.r.PathValue("file")
	is := snap.Issuer(name)
	if is == nil {
		return wire.Errorf(wire.NotFound, "there is no issuer %.63q", string(name))
	}
	if file == "chain.pem" {
		if err := transport.CheckConfirmed(snap.View, name); err != nil {
			return err
		}
		if is.Kind == lifecycle.RootIssuer {
			if err := c.anchorsAllowed(snap); err != nil {
				return err
			}
		}
		return c.certificates(snap, publish.Chain(snap.View, name, instant(c.Clock())))
	}
	kid, ok := strings.CutSuffix(file, ".crt")
	ca := snap.CACertByKID(kid)
	if !ok || ca == nil || ca.Issuer != name {
		return wire.Errorf(wire.NotFound, "there is no path %.100q", c.r.URL.Path)
	}
	c.cacheIfFresh(snap, certificateMaxAge)
	c.body(certType, ca.DER)
	return nil
}

// roots serves the certificates of the cluster's root CAs.
func (c *call) roots() error {
	snap, err := c.read()
	if err != nil {
		return err
	}
	if err := c.anchorsAllowed(snap); err != nil {
		return err
	}
	if err := checkRootsConfirmed(snap.View); err != nil {
		return err
	}
	return c.certificates(snap, publish.Roots(snap.View, instant(c.Clock())))
}

func (c *call) certificates(snap ledger.Snapshot, ders [][]byte) error {
	if len(ders) == 0 {
		return wire.Errorf(wire.NotFound, "there is no CA certificate to give out")
	}
	var text []byte
	for _, der := range ders {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	c.cacheIfFresh(snap, certificateMaxAge)
	c.body(pemType, text)
	return nil
}

// certStatus serves the status of a certificate.
func (c *call) certStatus() error {
	serial, err := lifecycle.ParseSerial(c.r.PathValue("serial"))
	if err != nil {
		return wire.Errorf(wire.Invalid, "%v", err)
	}
	subject := wire.CertificateSubject(serial.String())
	return c.answerStatus(subject, (*state.View).AwaitsConfirmation, func(s *statement) (*answer, error) {
		status, err := publish.CertificateStatusBySerial(s.snap.View, serial, instant(s.now), s.snap.Fresh)
		if err != nil {
			return nil, err
		}
		return s.certificate(subject, serial.String(), status)
	})
}

// certStatusByIssuer serves the status of a certificate with any serial number.
func (c *call) certStatusByIssuer() error {
	serial, err := lifecycle.ParseRawSerial(c.r.PathValue("serial"))
	if err != nil {
		return wire.Errorf(wire.Invalid, "%v", err)
	}
	hash, err := hex.DecodeString(c.r.PathValue("issuer"))
	if err != nil || len(hash) != sha256.Size {
		return wire.Errorf(wire.Invalid, "issuer must be the SHA-256 of the certificate's DER issuer name, in hex")
	}
	issuer := [sha256.Size]byte(hash)
	subject := wire.IssuedBySubject(issuer, serial)
	return c.answerStatus(subject, (*state.View).AwaitsConfirmation, func(s *statement) (*answer, error) {
		status, err := publish.CertificateStatusByIssuer(s.snap.View, issuer, serial, instant(s.now), s.snap.Fresh)
		if err != nil {
			return nil, err
		}
		return s.certificate(subject, string(serial), status)
	})
}

// certificate completes a status answer about a certificate with its dates and signature.
func (s *statement) certificate(subject, serial string, status publish.Certificate) (*answer, error) {
	expires := s.expires(status.Answer)
	out := &wire.CertificateAnswer{CertificateStatus: certificateView(serial, status), Position: transport.Position(s.snap.Position()), AsOf: wire.AsTime(s.snap.AsOf), Freshness: transport.FreshnessOf(s.snap)}
	out.Deadline = transport.ChainDeadline(s.deadline(status), instant(s.now))
	out.MaxAgeSeconds = s.maxAge(status.Answer, expires)
	signed := out.CertificateStatus // see wire.CertificateClaims
	out.Status = out.Deadline.Status(out.Status)
	return s.finish(wire.TypCertificate, func(notAfter time.Time, node string) any {
		return &wire.CertificateClaims{Statement: s.commonFields(subject, expires, notAfter, node), CertificateStatus: signed}
	}, out, &out.Signed, &out.JWS)
}

// deadline returns the deadline of status, or the one that has passed because of the CRLs that this
// node serves.
func (s *statement) deadline(status publish.Certificate) *health.Deadline {
	now := instant(s.now)
	if s.CRLs == nil || now > status.NotAfter || status.Deadline != nil && status.Deadline.At <= now {
		return status.Deadline
	}
	node := health.Cluster{View: s.snap.View, Now: now, Served: s.CRLs.Served}
	if d := status.DeadlineFor(node.Validity()); d != nil && d.At <= now {
		return d
	}
	return status.Deadline
}

// certificateView omits who requested and who revoked the certificate.
func certificateView(serial string, c publish.Certificate) wire.CertificateStatus {
	out := wire.CertificateStatus{Serial: serial, Status: string(c.Answer), Issuer: wire.Text(c.Issuer), IssuerKID: wire.Text(c.IssuerKID),
		NotBefore: wire.Time(c.NotBefore), NotAfter: wire.Time(c.NotAfter), FingerprintSHA256: hex.EncodeToString(c.Fingerprint), IssuerIsRoot: c.IssuerIsRoot, Warning: c.Warning}
	if c.Answer == publish.OnHold {
		out.Status = wire.CertificateOnHold
	}
	if r := c.Revocation; r != nil && (c.Answer == publish.Revoked || c.Answer == publish.OnHold) {
		out.Revocation = &wire.CertificateRevocation{At: wire.Time(r.At), Reason: r.Reason, InvalidityAt: wire.Time(r.InvalidityAt)}
	}
	return out
}
