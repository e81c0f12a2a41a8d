package state

import (
	"bytes"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// An external issuer's chain can lead back into the cluster, for example through a subordinate CA
// from a profile. The row's Anchor records where, so that RevokedInChain can continue there.

// signersBySubject has the cluster's CAs by their encoded subject.
type signersBySubject map[string][]*lifecycle.CACert

// signers returns nil before format 7, whose rows have no Anchor.
func (x *tx) signers() signersBySubject {
	if x.Cluster().Format < command.Format7 {
		return nil
	}
	signers := signersBySubject{}
	for _, ca := range x.view().CACerts("") {
		subject := string(certFacts(ca.DER).Subject)
		signers[subject] = append(signers[subject], ca)
	}
	return signers
}

// findAnchor returns the lowest certificate of ca's external chain that one of signers has signed, or
// nil. It returns ca.Anchor itself if that is still the one.
func (x *tx) findAnchor(ca *lifecycle.CACert, signers signersBySubject) *lifecycle.Anchor {
	for _, der := range externalChain(ca) {
		cert := certFacts(der)
		for _, signer := range signers[string(cert.Issuer)] {
			if old := ca.Anchor; old != nil && old.SignerKID == signer.KID && bytes.Equal(old.Serial, cert.Serial) {
				return old
			}
			if signer.KID != ca.KID && certFacts(signer.DER).Signed(der) {
				return &lifecycle.Anchor{SignerKID: signer.KID, Serial: cert.Serial, Revocation: x.revocationByParent(signer.KID, cert.Serial)}
			}
		}
	}
	return nil
}

// linkAnchors updates every unrevoked Anchor, after the cluster has gained a CA or reached format 7.
func (x *tx) linkAnchors() {
	signers := x.signers()
	for _, ca := range x.view().CACerts("") {
		if ca.Anchor != nil && ca.Anchor.Revocation != nil {
			continue // a lower anchor could hide the revocation
		}
		if anchor := x.findAnchor(ca, signers); anchor != ca.Anchor {
			row := *ca
			row.Anchor = anchor
			x.putCACert(row)
		}
	}
}

// followRevokedSubordinates revokes the rows of subordinate CAs that were imported into the cluster.
// Before format 7, a revocation of their certificate did not reach them.
func (x *tx) followRevokedSubordinates() {
	for _, ca := range x.view().CACerts("") {
		if ca.Revocation != nil || ca.ParentKID == ca.KID {
			continue
		}
		row := *ca
		if row.Revocation = x.revocationByParent(ca.ParentKID, ca.Serial); row.Revocation != nil {
			x.putCACert(row)
		}
	}
}

// isListed reports whether ca's certificate or its Anchor is revoked or on hold.
func isListed(ca *lifecycle.CACert) bool {
	return ca.Revocation != nil || ca.Anchor != nil && ca.Anchor.Revocation != nil
}

func (r rows) isOnlyDestroyed(ca *lifecycle.CACert) bool {
	v := r.Version(ca.Issuer, ca.Version)
	return v != nil && v.State == lifecycle.Destroyed && !v.Distrusted && !isListed(ca) && r.compromiseInRows(ca) == nil
}

// checkNewAnchor refuses to replace an external issuer's certificate or chain if that would hide a
// revocation of the current one, or stop the issuer. Completing a chain may reveal a revocation.
func (x *tx) checkNewAnchor(old, row *lifecycle.CACert) Outcome {
	name, chain := subject(row.Issuer, row.Version), externalChain(row)
	if chain == nil || x.Cluster().Format < command.Format7 {
		return Outcome{}
	}
	anchor, top := x.findAnchor(row, x.signers()), certFacts(chain[len(chain)-1])
	switch {
	case old.Anchor != nil && permanent(old.Anchor.Revocation):
		return refuse(CertificateRevoked, name, "certificate %x of its chain was revoked: make another version of the key", old.Anchor.Serial)
	case old.Anchor != nil && anchor == nil && !bytes.Equal(top.Issuer, top.Subject):
		return refuse(Invalid, name, "its current chain includes a CA of this cluster: import the certificate with its whole chain")
	case anchor != nil && !bytes.Equal(old.DER, row.DER) && x.isRevokedAbove(anchor):
		return refuse(CertificateRevoked, name, "a CA in its chain is revoked or on hold, so it cannot replace the current certificate")
	}
	return Outcome{}
}

// isRevokedAbove reports whether an anchor, or a CA above it, is revoked or on hold.
func (x *tx) isRevokedAbove(anchor *lifecycle.Anchor) bool {
	if anchor.Revocation != nil {
		return true
	}
	if x.Cluster().Format < command.Format8 {
		return x.revokedInFormat7(x.anchorSigner(anchor)) != nil
	}
	return x.RevokedInChain(x.OperatedCA(anchor.SignerKID)) != nil
}
