package kit

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// Validity starts at the request's time, because an offline machine's clock is often wrong. These
// margins cover the clocks of verifiers.
const (
	caBackdate  = time.Hour
	crlBackdate = time.Minute
)

// PlannedCA is a CA certificate that the root will sign.
type PlannedCA struct {
	Issuer   string                    `json:"issuer"`
	Version  uint64                    `json:"version"`
	KID      string                    `json:"kid"`
	Subject  string                    `json:"subject"`
	PathLen  int                       `json:"path_len"`
	Names    lifecycle.NameConstraints `json:"names"`
	NotAfter time.Time                 `json:"not_after"`
	CRLURLs  []string                  `json:"crl_urls"`

	ExtendedUsage []string `json:"extended_usage,omitempty"`
	Review

	template *x509.Certificate
}

// PlannedCRL is the root's next CRL.
type PlannedCRL struct {
	Root       string    `json:"root"`
	Number     uint64    `json:"number"`
	Entries    int       `json:"entries"`
	ThisUpdate time.Time `json:"this_update"`
	NextUpdate time.Time `json:"next_update"`
}

func (p *Plan) planRoot(o RunOptions) error {
	r, root := p.request, p.kit.root
	for _, ca := range r.CAs {
		if err := lifecycle.CheckName("issuer", ca.Issuer); err != nil {
			return err
		}
	}
	for _, name := range o.Move {
		if !slices.ContainsFunc(r.CAs, func(ca wire.ExternalCA) bool { return ca.Issuer == name && p.isOurs(ca) }) {
			return fmt.Errorf("cannot move %q, because the request has no new version of it with this kit's escrow key, or the kit has no root: "+
				"run chancery key rotate NAME --custody shared --escrow escrow.pub, and create a new request", name)
		}
	}
	if root == nil && o.ExtendRoot != 0 {
		return errors.New("the kit has no root to extend")
	}
	if root != nil {
		if err := p.catchUp(); err != nil {
			return err
		}
		if o.ExtendRoot != 0 {
			p.RootNotAfter = r.CreatedAt.Add(o.ExtendRoot).UTC().Truncate(time.Second)
			if !p.RootNotAfter.After(p.root.NotAfter) {
				return fmt.Errorf("the root is already valid until %s: pass a longer --extend-root, or omit it", p.root.NotAfter.Format(time.RFC3339))
			}
		} else if !r.CreatedAt.Before(p.root.NotAfter) {
			return fmt.Errorf("the root expired at %s: add --extend-root DURATION, or create a new kit", p.root.NotAfter.Format(time.RFC3339))
		}
		start := r.CreatedAt.Add(-crlBackdate).UTC().Truncate(time.Second)
		p.CRL = &PlannedCRL{Root: userinput.FormatName(root.Subject), Number: p.next.CRLNumber + 1, ThisUpdate: start, NextUpdate: start.Add(o.CRLValidity)}
	}
	if err := p.planRevocations(o.Revoke); err != nil {
		return err
	}
	for _, ca := range r.CAs {
		switch {
		case r.CSRs[ca.KID] == "", p.skips(ca.Issuer, ca.KID):
		case !p.isOurs(ca):
			p.warnf("skipping the certificate of %s, which is not under this kit's root: have its CA sign the output of chancery issuer csr %[1]s, "+
				"or add --move %[1]s if this kit replaces that CA", ca.Issuer)
		default:
			if err := p.planCertificate(ca); err != nil {
				p.rejectf("cannot sign %s version %d: %v", ca.Issuer, ca.Version, err)
			}
		}
	}
	for _, ca := range r.CAs {
		p.reviewUnsigned(ca)
	}
	return nil
}

// catchUp records what the root has signed since this copy of the kit was made. It uses only what
// has the root's signature.
func (p *Plan) catchUp() error {
	outdated := false
	for _, der := range p.request.ParentCRLs {
		if crl, err := x509.ParseRevocationList(der); err == nil && crl.CheckSignatureFrom(p.kit.root) == nil {
			changed, err := p.next.mergeCRL(crl)
			if err != nil {
				return err
			}
			outdated = outdated || changed
		}
	}
	for _, ca := range p.request.CAs {
		if c := p.kit.signedByRoot(ca.Certificate); c != nil {
			added, err := p.next.addCertificate(ca.Issuer, c)
			if err != nil {
				return err
			}
			outdated = outdated || added
		}
		if pki.CheckResignedRoot(ca.Root, p.root.Raw, lifecycle.Instant(p.request.CreatedAt.UnixMilli())) == nil {
			root, err := userinput.ParseCertificate(ca.Root)
			if err != nil {
				return err
			}
			p.root, outdated = root, true
		}
	}
	if outdated {
		p.warnf("this is an old copy of the kit: it lacks certificates or CRLs that the cluster has, and will now record them. " +
			"It cannot recover a certificate that the cluster has since replaced, so use the newest copy if you have it")
	}
	return nil
}

func (p *Plan) planRevocations(byOperator []string) error {
	wanted := map[string]wire.ExternalCARevocation{}
	for _, ca := range p.request.CAs {
		if ca.Revocation != nil {
			wanted[ca.KID] = *ca.Revocation
		}
	}
	for _, kid := range byOperator {
		if !slices.ContainsFunc(p.next.Certificates, func(c Certificate) bool { return c.KID == kid }) {
			return fmt.Errorf("the root has signed no CA with the key %s: copy the complete key ID from a line that starts with \"still valid\"", kid)
		}
		wanted[kid] = wire.ExternalCARevocation{At: wire.Time(p.request.CreatedAt.UnixMilli()), Reason: lifecycle.CACompromise}
	}
	if p.CRL == nil {
		return nil
	}
	for _, c := range p.next.Certificates {
		rev, revoke := wanted[c.KID]
		switch {
		case p.next.isRevoked(c.Serial), c.NotAfter.Before(p.request.CreatedAt):
		case revoke && rev.Reason != lifecycle.CertificateHold:
			at := rev.At.Time().UTC()
			if rev.At == 0 || at.After(p.CRL.ThisUpdate) {
				at = p.CRL.ThisUpdate
			}
			p.next.Revocations = append(p.next.Revocations, revocation{c.Serial, at, rev.Reason.Code()})
			p.Revocations = append(p.Revocations, c)
		default:
			p.StillValid = append(p.StillValid, c)
		}
	}
	p.CRL.Entries = len(p.next.Revocations)
	return nil
}

// isOurs reports whether an issuer belongs under the kit's root. A cluster may also have issuers
// that another CA signs, also after the kit has signed them. Those return once the other CA's
// versions are revoked.
func (p *Plan) isOurs(ca wire.ExternalCA) bool {
	if slices.Contains(p.move, ca.Issuer) { // a version with the former kit's escrow key may have leaked with that kit
		return p.kit.root != nil && ca.EscrowKeySHA256 == p.kit.escrowSHA256() && (ca.Certificate == nil || p.kit.signedByRoot(ca.Certificate) != nil)
	}
	if slices.ContainsFunc(p.next.Certificates, func(c Certificate) bool { return c.Issuer == ca.Issuer }) {
		return !slices.ContainsFunc(p.request.CAs, func(c wire.ExternalCA) bool {
			return c.Issuer == ca.Issuer && c.Certificate != nil && c.Revocation == nil && p.kit.signedByRoot(c.Certificate) == nil
		})
	}
	certified := slices.ContainsFunc(p.request.CAs, func(c wire.ExternalCA) bool { return c.Issuer == ca.Issuer && c.Certificate != nil })
	return p.kit.root != nil && !certified && ca.EscrowKeySHA256 == p.kit.escrowSHA256()
}

func (p *Plan) planCertificate(ca wire.ExternalCA) error {
	root, created := p.kit.root, p.request.CreatedAt.UTC().Truncate(time.Second)
	asked, err := parseCSR(p.request.CSRs[ca.KID])
	if err != nil {
		return err
	}
	kid, err := publish.Thumbprint(asked.RawSubjectPublicKeyInfo)
	switch {
	case err != nil:
		return err
	case kid != ca.KID:
		return fmt.Errorf("its CSR is for the key %s instead of %q: a node may be compromised", kid, ca.KID)
	case p.next.isKeyRevoked(kid):
		p.warnf("skipping the certificate of %s version %d, because the root has revoked that key: run chancery key rotate %[1]s", ca.Issuer, ca.Version)
		return nil
	case !asked.IsCA || asked.MaxPathLen < 0 || len(asked.Subject.Names) == 0 || len(asked.SubjectKeyId) == 0 || ca.Validity <= 0:
		return errors.New("the request lacks a path length, a subject, a subject key identifier or a validity")
	case bytes.Equal(asked.RawSubject, root.RawSubject) || bytes.Equal(asked.SubjectKeyId, root.SubjectKeyId):
		return errors.New("its CSR has the root's own subject or key identifier")
	case slices.Contains(asked.ExtKeyUsage, x509.ExtKeyUsageOCSPSigning):
		return errors.New("it has the purpose OCSPSigning, which would let it sign the status of the root's other CAs")
	case root.MaxPathLen > 0 && asked.MaxPathLen >= root.MaxPathLen:
		return fmt.Errorf("the root allows a path length of at most %d: run chancery issuer set %s --path-len %[1]d, and create a new request", root.MaxPathLen-1, ca.Issuer)
	case !within(p.kit.PermitDNS, asked.PermittedDNSDomains):
		return fmt.Errorf("it is not limited to %s, as the kit requires: run chancery issuer set %s --permit-dns %s, and create a new request",
			strings.Join(p.kit.PermitDNS, ", "), ca.Issuer, strings.Join(p.kit.PermitDNS, " --permit-dns "))
	}
	// Copy only the fields that the plan shows.
	t := &x509.Certificate{
		RawSubject: asked.RawSubject, Subject: asked.Subject, PublicKey: asked.PublicKey, SubjectKeyId: asked.SubjectKeyId,
		NotBefore: created.Add(-caBackdate), NotAfter: created.Add(time.Duration(ca.Validity) * time.Millisecond),
		KeyUsage: caUsage, IsCA: true, BasicConstraintsValid: true, MaxPathLen: asked.MaxPathLen, MaxPathLenZero: asked.MaxPathLen == 0,
		ExtKeyUsage: asked.ExtKeyUsage, UnknownExtKeyUsage: asked.UnknownExtKeyUsage,
		PermittedDNSDomainsCritical: true,
		PermittedDNSDomains:         asked.PermittedDNSDomains, ExcludedDNSDomains: asked.ExcludedDNSDomains,
		PermittedIPRanges: asked.PermittedIPRanges, ExcludedIPRanges: asked.ExcludedIPRanges,
		PermittedEmailAddresses: asked.PermittedEmailAddresses, ExcludedEmailAddresses: asked.ExcludedEmailAddresses,
		PermittedURIDomains: asked.PermittedURIDomains, ExcludedURIDomains: asked.ExcludedURIDomains,
	}
	if limit := cmp.Or(p.RootNotAfter, p.root.NotAfter); t.NotAfter.After(limit) {
		t.NotAfter = limit
		p.warnf("the root expires at %s, which limits the lifetime of %s: extend it with --extend-root, or plan to replace it", limit.Format(time.RFC3339), ca.Issuer)
	}
	scope := pki.ScopeOf(asked)
	switch current := p.kit.signedByRoot(ca.Certificate); {
	case current == nil:
	case len(pki.ScopeOf(current).Changes(scope)) > 0:
		p.warnf("the current certificate of %s version %d keeps its old limits until %s: to end them, rotate %[1]s, "+
			"run chancery key revoke %[1]s --version %[2]d --reason superseded --distrust, and hold another ceremony",
			ca.Issuer, ca.Version, current.NotAfter.Format(time.DateOnly))
	case !t.NotAfter.After(current.NotAfter):
		p.warnf("skipping the certificate of %s version %d, because a new one would not expire later", ca.Issuer, ca.Version)
		return nil
	}
	if err := lifecycle.CheckNames("public URL", p.request.PublicURLs); err != nil {
		return err
	}
	var urls []string
	for _, base := range p.request.PublicURLs {
		if u, err := url.Parse(base); err != nil || u.Scheme != "http" && u.Scheme != "https" || strings.ContainsFunc(base, func(r rune) bool { return r <= ' ' || r > '~' }) {
			return fmt.Errorf("the public URL %q is invalid", base)
		}
		urls = append(urls, strings.TrimSuffix(base, "/")+wire.ParentCRLPath(root.SubjectKeyId))
	}
	if len(urls) > 0 {
		t.ExtraExtensions = append(t.ExtraExtensions, pki.CRLPoint(urls))
	}
	p.Certificates = append(p.Certificates, PlannedCA{Issuer: ca.Issuer, Version: ca.Version, KID: kid, Subject: pki.FormatSubject(asked.RawSubject), PathLen: t.MaxPathLen,
		Names: compose.NameConstraints(t), NotAfter: t.NotAfter, CRLURLs: urls, ExtendedUsage: scope.ExtendedUsage, Review: p.review(ca, t, scope, urls), template: t})
	return nil
}

// parseCSR verifies a CSR and returns its content as a certificate that a throwaway key has signed,
// because crypto/x509 parses CA extensions only in certificates.
func parseCSR(text string) (*x509.Certificate, error) {
	der, err := userinput.Request("its CSR", []byte(text))
	if err != nil {
		return nil, err
	}
	csr, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return nil, err
	}
	if err := csr.CheckSignature(); err != nil {
		return nil, fmt.Errorf("its CSR was modified: %w", err)
	}
	_, throwaway, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	return pki.CreateCertificate(&x509.Certificate{RawSubject: csr.RawSubject, ExtraExtensions: csr.Extensions}, new(x509.Certificate), csr.PublicKey, throwaway)
}

func (p *Plan) sign(ctx context.Context, pin PINFunc, out *Response) (err error) {
	var key crypto.Signer
	if uri := p.kit.RootKeyURI; uri != "" {
		token, err := OpenTokenKey(ctx, uri, p.kit.root, pin)
		if err != nil {
			return err
		}
		defer token.Close() // every signature has been verified by then
		key = token
	} else if key, err = parsePrivateKey(p.kit.RootKey); err != nil {
		return err
	}
	if !p.RootNotAfter.IsZero() {
		if p.root, err = resignRoot(p.root, key, p.RootNotAfter); err != nil {
			return fmt.Errorf("re-sign the root: %w", err)
		}
	}
	for _, ca := range p.Certificates {
		c, err := pki.CreateCertificate(ca.template, p.kit.root, ca.template.PublicKey, key)
		if err == nil {
			_, err = p.next.addCertificate(ca.Issuer, c)
		}
		if err != nil {
			return fmt.Errorf("sign %s version %d: %w", ca.Issuer, ca.Version, err)
		}
		out.Certificates = append(out.Certificates, SignedCA{ca.Issuer, ca.Version, ca.KID, c.Raw})
	}
	out.CRL, err = p.next.signCRL(p.kit.root, key, p.CRL.ThisUpdate, p.CRL.NextUpdate)
	return err
}
