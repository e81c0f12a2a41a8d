package health

import (
	"fmt"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// certificationGrace is longer than a running parent needs to certify a new key pair.
const certificationGrace = lifecycle.Minute

const ownCertificateRevoked = "its CA certificate is revoked"

// cannotIssue reports issuers whose key can sign, but has no CA certificate that verifiers accept.
// The rules for keys report an issuer that cannot sign at all, but not that its certificate is revoked.
func (p *problems) cannotIssue() {
	for _, is := range p.View.Issuers() {
		k := p.View.Key(is.Name)
		var cause, next string
		if p.caRevoked(p.View.Version(k.ID, k.Active)) {
			cause, next = ownCertificateRevoked, RevokedCAHint(p.View, k.ID)
		}
		for _, h := range p.Signers(k.ID, k.Active) {
			if h.State != Running {
				continue
			}
			defect, remedy := p.certificateDefect(is, h.Instance)
			if defect == "" && p.View.CACertByKID(h.Instance.KID) == nil {
				continue // it waits for its certificate, so it cannot stand in for the others
			}
			if cause, next = defect, remedy; cause == "" {
				break
			}
		}
		if cause != "" {
			p.record(Problem{Code: codeCannotIssue, Critical: true, Cause: cause, Hint: p.orRetire(next, k),
				Message: fmt.Sprintf("%s cannot issue valid certificates: %s", k.ID, cause)}, string(k.ID), "")
		}
	}
}

// hasWorkingKeyPair reports whether a running node can issue valid certificates for an issuer.
func (c Cluster) hasWorkingKeyPair(name lifecycle.KeyID) bool {
	for _, h := range c.Signers(name, c.View.Key(name).Active) {
		if h.State != Running || c.View.CACertByKID(h.Instance.KID) == nil {
			continue
		}
		if defect, _ := c.certificateDefect(c.View.Issuer(name), h.Instance); defect == "" {
			return true
		}
	}
	return false
}

// RevokedCAHint returns how an issuer continues after its CA certificate was revoked. A rotation
// would leave a reported key unrevoked.
func RevokedCAHint(v *state.View, issuer lifecycle.KeyID) string {
	k := v.Key(issuer)
	switch {
	case reportedActiveKeyPair(v, k) != nil:
		return RevocationHint(v, issuer, lifecycle.KeyCompromise)
	case v.Version(issuer, k.Newest).State == lifecycle.PreActivation:
		return fmt.Sprintf("version %d takes over as soon as it is ready; to see what it waits for: chancery rotation show %s", k.Newest, issuer)
	}
	return hint.Successor(v, issuer)
}

// certificateDefect returns what is wrong with the CA certificate of an active instance, and a hint.
func (c Cluster) certificateDefect(is *lifecycle.Issuer, i *lifecycle.Instance) (cause, next string) {
	ca := c.View.CACert(is.Name, i.Version, i.Node)
	if ca == nil {
		// A new external issuer is meant to wait for an operator, and ceremony_due covers one with a kit.
		if is.Kind == lifecycle.ExternalIssuer && len(c.View.CACerts(is.Name)) > 0 && !c.View.CertifiedByCeremony(is.Name) {
			return fmt.Sprintf("version %d has no CA certificate", i.Version), c.certifyHint(is)
		}
		if is.Kind != lifecycle.IssuingIssuer || c.Now < c.View.Version(is.Name, i.Version).ActivatedAt.Add(certificationGrace) {
			return "", ""
		}
		return fmt.Sprintf("%s has not signed its CA certificate", is.Parent), c.certifyHint(is)
	}
	if revoked := c.View.RevokedInChain(ca); revoked != nil {
		link := revoked.CA
		switch held := link.Revocation != nil && link.Revocation.Reason == lifecycle.CertificateHold; {
		case held:
			return fmt.Sprintf("the CA certificate of %s is on hold", link.Issuer), hint.Release(c.View, link.KID)
		case link.KID == ca.KID && c.View.CADistrustedAt(ca) == 0:
			return "a certificate in its imported chain is revoked", fmt.Sprintf("it needs a new key with a new certificate: chancery key rotate %s, unless you have, "+
				"then chancery issuer csr %[1]s, chancery issuer import %[1]s and chancery key activate %[1]s --early --comment TEXT", is.Name)
		case link.KID == ca.KID:
			return ownCertificateRevoked, RevokedCAHint(c.View, is.Name)
		}
		return fmt.Sprintf("%s, a CA in its chain, is revoked", link.Issuer), c.certifyHint(is)
	}
	if root := c.View.WithdrawnRoot(ca, c.Now); root != nil {
		// The CA next to the root needs another certificate. The cluster issues it unless that CA is external.
		chain := Chain(c.View, ca)
		below := c.View.Issuer(chain[max(0, len(chain)-2)].Issuer)
		cause = fmt.Sprintf("its root %s was withdrawn from the trust set", caName(root.CA))
		switch {
		case below.Kind == lifecycle.ExternalIssuer:
			return cause, c.certifyHint(below)
		case c.Now >= root.At.Add(certificationGrace) || c.View.Key(root.CA.Issuer).Active == 0:
			return cause, alternatives(c.certifyHint(below), "chancery key rotate "+string(is.Name))
		}
	}
	for _, link := range Chain(c.View, ca) {
		for n, cert := range c.View.CurrentLink(link).Certs {
			switch {
			case c.Now <= cert.NotAfter:
			case n == 0:
				return fmt.Sprintf("the CA certificate of %s expired at %s", link.Issuer, cert.NotAfter), c.certifyHint(is)
			default:
				return fmt.Sprintf("a certificate in the imported chain of %s expired at %s", link.Issuer, cert.NotAfter), c.certifyHint(c.View.Issuer(link.Issuer))
			}
		}
	}
	return "", ""
}

// certifyHint returns how an issuer gets a new CA certificate.
func (c Cluster) certifyHint(is *lifecycle.Issuer) string {
	switch is.Kind {
	case lifecycle.RootIssuer:
		return newRootHint
	case lifecycle.ExternalIssuer:
		return "have its parent CA sign a new certificate: " + hint.Certify(c.View, is.Name, "chancery issuer csr "+string(is.Name))
	}
	parent := c.View.Key(is.Parent)
	if parent.Active == 0 && c.View.Version(parent.ID, parent.Newest).Revocation != nil {
		if c.View.Issuer(parent.ID).Kind == lifecycle.RootIssuer {
			return hint.MoveToNewRoot(is.Name)
		}
		return hint.Successor(c.View, parent.ID)
	}
	return alternatives(fmt.Sprintf("make sure that a running node can sign with its parent: chancery key show %s", parent.ID),
		fmt.Sprintf("move it: chancery issuer move %s --parent NEW_ROOT", is.Name))
}
