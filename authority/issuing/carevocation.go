package issuing

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// caRevocations revokes the certificates of CA keys that are no longer usable. Those of a
// compromised key are revoked at once. Those of a lost key are revoked when its last CRL
// expires, because until then verifiers still accept the certificates it signed.
// After a read error, it still returns the commands for the other CAs.
func caRevocations(v *state.View, now lifecycle.Instant) ([]command.Body, error) {
	bodies, failed := inheritedRevocations(v, now)
	c := new(command.RevokeCertificates)
	for _, ca := range v.CACerts("") {
		reason, why, unusable := caRevocationReason(v, ca, v.Version(ca.Issuer, ca.Version), now)
		links, err := v.CALinks(ca)
		if err != nil {
			failed = cmp.Or(failed, err)
			continue
		}
		if !unusable {
			if revoke := reportedKeyRevocation(v, ca, links, now); revoke != nil {
				bodies = append(bodies, revoke)
			}
			continue
		}
		if !v.CAKeyRevoked(ca) { // an imported key may still use these outside the cluster
			links = slices.DeleteFunc(links, func(l state.CALink) bool {
				record := l.Own().Record
				return l.Kind == state.LinkUnused && (record == nil || record.CA)
			})
		}
		for _, cert := range revocableCertificates(links, now) {
			switch r := cert.Revocation; {
			case r != nil && (r.Reason != lifecycle.CertificateHold || r.Reason == reason):
			case cert.Serial.Valid():
				c.Items = append(c.Items, command.RevokeItem{Serial: cert.Serial, Reason: reason, Comment: why})
			default:
				c.Untracked = append(c.Untracked, command.UntrackedItem{ID: cert.ID, Reason: reason, Comment: why, NotAfter: cert.NotAfter})
			}
		}
	}
	if len(c.Items)+len(c.Untracked) == 0 {
		return bodies, failed
	}
	slices.SortFunc(c.Items, bySerial)
	c.Items = c.Items[:min(len(c.Items), command.MaxRevokeItems)]
	c.Untracked = c.Untracked[:min(len(c.Untracked), command.MaxRevokeItems-len(c.Items))]
	return append(bodies, c), failed
}

// inheritedRevocations repeats the revocations in the imported CRL of a parent whose key the cluster now
// has. The cluster's own CRL replaces that one, and the import of the key may have omitted them.
func inheritedRevocations(v *state.View, now lifecycle.Instant) (bodies []command.Body, failed error) {
	for _, row := range v.KnownParentCRLs() {
		parent, _ := lifecycle.ReadCertificate(row.Parent) // Apply has parsed it
		key := sha256.Sum256(parent.SPKI)
		ca := v.CAByPublicKey(key[:])
		if ca == nil || !bytes.Equal(subjectOf(ca.DER), parent.Subject) || v.CAKeyDistrustedAt(ca) != 0 {
			continue
		}
		list, _ := lifecycle.ReadCRL(row.DER) // likewise
		c := new(command.RevokeCertificates)
		for _, entry := range list.Entries {
			if len(c.Items)+len(c.Untracked) == command.MaxRevokeItems {
				break
			}
			if entry.Serial.Check() != nil {
				continue // it would invalidate the whole command
			}
			failed = cmp.Or(failed, addInherited(v, c, ca.KID, entry, now))
		}
		slices.SortFunc(c.Items, bySerial)
		c.Items = slices.CompactFunc(c.Items, func(a, b command.RevokeItem) bool { return a.Serial == b.Serial })
		if len(c.Items)+len(c.Untracked) > 0 {
			bodies = append(bodies, c)
		}
	}
	return bodies, failed
}

// addInherited adds a CRL entry to c, unless the CA has revoked the certificate. It skips holds, which
// the CA may have released since.
func addInherited(v *state.View, c *command.RevokeCertificates, kid string, entry lifecycle.CRLEntry, now lifecycle.Instant) error {
	const comment = "from an imported CRL"
	id := lifecycle.UntrackedID{KID: kid, Serial: entry.Serial}
	have, err := v.RevocationByID(id)
	revoked := have != nil && have.Reason != lifecycle.CertificateHold
	if err != nil || revoked || entry.Reason == lifecycle.CertificateHold {
		return err
	}
	var scope lifecycle.CompromiseScope
	if entry.Reason.IsCompromise() {
		scope = lifecycle.ScopeIssuer // as for any imported CRL
	}
	serial, _ := lifecycle.SerialOf(entry.Serial.Bytes()) // no record has the zero serial
	switch record, err := v.Certificate(serial); {
	case err != nil:
		return err
	case record == nil || record.IssuerKID != kid:
		c.Untracked = append(c.Untracked, command.UntrackedItem{ID: id, Reason: entry.Reason, At: max(1, entry.At), Comment: comment})
	case now <= record.NotAfter:
		c.Items = append(c.Items, command.RevokeItem{Serial: serial, Reason: entry.Reason, Scope: scope, Comment: comment})
	}
	return nil
}

func bySerial(a, b command.RevokeItem) int { return slices.Compare(a.Serial[:], b.Serial[:]) }

// reportedKeyRevocation revokes a CA key if one of its certificates was revoked as compromised, and
// another one was not. That happens if the report comes from an imported CRL, or the other certificate
// has no record.
//
// The report must come from the CA's current parent or have the scope of the whole cluster,
// because a former parent may belong to another team. Status leaves its reports, and all reports
// about a root, to an operator.
func reportedKeyRevocation(v *state.View, ca *lifecycle.CACert, links []state.CALink, now lifecycle.Instant) *command.Revoke {
	reported := slices.IndexFunc(links, func(l state.CALink) bool {
		r := l.Compromise()
		return r != nil && (r.Scope == lifecycle.ScopeCluster || l.HasParentOf(v.CurrentLink(ca)))
	})
	remains := slices.ContainsFunc(links, func(l state.CALink) bool { return !l.Revoked() && now <= l.Own().NotAfter })
	if reported < 0 || !remains || ca.IsRoot() {
		return nil
	}
	link := links[reported]
	revoke := &command.Revoke{Key: ca.Issuer, Versions: []uint64{ca.Version}, Reason: link.Compromise().Reason,
		Comment: fmt.Sprintf("its certificate %s was revoked as compromised", link.Own().ID.Serial)}
	if len(v.Instances(ca.Issuer, ca.Version)) > 1 {
		revoke.Node = ca.Node // empty for a shared key
	}
	return revoke
}

// caRevision returns a number that grows when a CA is revoked, or a CRL that may list one is imported.
func caRevision(v *state.View) (newest uint64) {
	for _, ca := range v.CACerts("") {
		newest = max(newest, ca.Rev, v.Issuer(ca.Issuer).Rev, v.Version(ca.Issuer, ca.Version).Rev)
		if i := v.Instance(ca.Issuer, ca.Version, ca.Node); i != nil {
			newest = max(newest, i.Rev)
		}
	}
	for _, crl := range v.ParentCRLs() {
		newest = max(newest, crl.Rev)
	}
	return newest
}

func caRevocationReason(v *state.View, ca *lifecycle.CACert, ver *lifecycle.Version, now lifecycle.Instant) (reason lifecycle.Reason, why string, ok bool) {
	i := v.Instance(ca.Issuer, ca.Version, ca.Node)
	if ver.Distrusts() || (i != nil && i.Condition == lifecycle.InstanceBad) {
		r := ver.Revocation
		if i != nil && i.Revocation != nil {
			r = i.Revocation
		}
		if r != nil && !r.Reason.IsCompromise() {
			return r.Reason, "the instance was revoked", true
		}
		if !v.CAKeyRevoked(ca) {
			return lifecycle.CessationOfOperation, "the key was destroyed", true
		}
		return lifecycle.CACompromise, "the instance was revoked: its key may be in other hands", true
	}
	restoring := len(v.OpenTransfers(ca.Issuer, ca.Version)) > 0
	if at, gone := VerifiableUntil(v, ca); gone && now > max(at, RestorableUntil(v, ca)) && !restoring {
		return lifecycle.CessationOfOperation, "the instance is gone, and its last CRL ended at " + at.String(), true
	}
	return "", "", false
}
