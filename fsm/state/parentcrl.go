package state

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
)

// The issuers of several teams can share a parent, and an admin of any of them may import its CRL.
// That is safe because Apply verifies the parent's signature and the CRL number: neither that admin
// nor a faulty leader can store anything but a newer CRL that the parent has signed.

// TableParentCRLs has a lifecycle.ParentCRL for each parent, by parentCRLKey.
const TableParentCRLs Table = "parentcrls"

// Events of a parent's CRL.
const (
	EventParentCRLImported = "issuer.parent_crl_imported"
	EventIssuerRevoked     = "issuer.revoked"
	EventIssuerReleased    = "issuer.released"
)

func init() {
	eventRegistry[EventParentCRLImported] = lifecycle.ParentCRLImported
	eventRegistry[EventIssuerRevoked] = noWithdrawal // the record of the CRL covers it
	eventRegistry[EventIssuerReleased] = noWithdrawal

	entries[command.KindImportParentCRL] = &entry[*command.ImportParentCRL]{
		apply:        (*tx).importParentCRL,
		mayWithdraw:  true,
		permission:   permission.IssuerEdit,
		noReferences: "the parent's signature authorizes the effect on other issuers",
		noBase:       "the CRL number only grows",
	}
}

// parentCRLKey identifies a CA by key and name. Its key identifier would not do, because any CA can copy that.
func parentCRLKey(parent *lifecycle.CertFacts) string {
	sum := sha256.Sum256(slices.Concat(parent.SPKI, parent.Subject))
	return hex.EncodeToString(sum[:])
}

// certFacts parses a certificate that Apply has parsed before.
func certFacts(der []byte) *lifecycle.CertFacts {
	facts, _ := lifecycle.ReadCertificate(der)
	return &facts
}

// externalChain returns ca's certificate and those above it, or nil if a CA of the cluster signed it.
func externalChain(ca *lifecycle.CACert) [][]byte {
	if ca.ParentKID != "" {
		return nil
	}
	return slices.Concat([][]byte{ca.DER}, ca.Above)
}

// ParentCRLs returns the CRL of every parent.
func (r rows) ParentCRLs() []*lifecycle.ParentCRL {
	return list[lifecycle.ParentCRL](r.hot, TableParentCRLs, "")
}

// CRLsAbove returns the imported CRLs of the external CAs above ca, the nearest first.
func (r rows) CRLsAbove(ca *lifecycle.CACert) (crls []*lifecycle.ParentCRL) {
	chain := externalChain(ca)
	for i := 1; i < len(chain); i++ {
		if row := get[lifecycle.ParentCRL](r.hot, TableParentCRLs, parentCRLKey(certFacts(chain[i]))); row != nil {
			crls = append(crls, row)
		}
	}
	return crls
}

// CertifiedByCeremony reports whether an issuer gets its CA certificates from offline ceremonies.
// It assumes so if the CRL of the issuer's parent was imported, or if an external issuer with the
// kit's escrow key is waiting for its first certificate.
func (v *View) CertifiedByCeremony(name lifecycle.KeyID) bool {
	if is := v.Issuer(name); is == nil || is.Kind != lifecycle.ExternalIssuer {
		return false
	}
	cas, sharing := v.CACerts(name), v.Key(name).Sharing
	if len(cas) == 0 {
		return v.Issuer(name).Imported == nil && sharing != nil && v.mayUseKitEscrow(sharing)
	}
	return slices.ContainsFunc(cas, func(ca *lifecycle.CACert) bool { return len(v.CRLsAbove(ca)) > 0 })
}

// SharedByCeremony reports whether nodes get their copies of a version from offline ceremonies.
func (r rows) SharedByCeremony(v *lifecycle.Version) bool {
	hasKit := r.Cluster().Kit != nil || len(r.ParentCRLs()) > 0
	return hasKit && v != nil && v.Shared != nil && v.Shared.Escrow != nil && r.mayUseKitEscrow(&v.Shared.Sharing)
}

// mayUseKitEscrow reports whether s has the kit's escrow key, or any escrow key if the kit is unknown.
func (r rows) mayUseKitEscrow(s *lifecycle.Sharing) bool {
	kit := r.Cluster().Kit
	return s.EscrowKey != nil && (kit == nil || kit.EscrowKeySHA256 == s.EscrowKeyHash())
}

// RestoreKeys returns the hashes of the client certificate keys that can authorize a restore.
func (v *View) RestoreKeys() (hashes []string) {
	for _, p := range v.Principals() {
		if p.RevokedAt == 0 && administers(p.Grants) && !p.SSOOnly {
			hashes = append(hashes, p.Certs...)
		}
	}
	return hashes
}

// signedCRL is a CRL with the certificate of the CA that signed it.
type signedCRL struct {
	*lifecycle.CRLFacts
	row    lifecycle.ParentCRL
	parent *lifecycle.CertFacts
}

// verifyParentCRL returns nil unless a CA above one of cas signed the CRL.
func (x *tx) verifyParentCRL(der []byte, facts *lifecycle.CRLFacts, cas []*lifecycle.CACert) *signedCRL {
	for _, chain := range x.externalChains(cas) {
		for i := 1; i < len(chain); i++ {
			if parent := certFacts(chain[i]); bytes.Equal(parent.Subject, facts.Issuer) && parent.Signed(der) {
				return &signedCRL{facts, lifecycle.ParentCRL{DER: der, Number: facts.Number, NextUpdate: facts.NextUpdate, ImportedAt: x.now(),
					Parent: chain[i], KeyID: certFacts(chain[i-1]).AuthorityKeyID(), First: x.index}, parent}
			}
		}
	}
	return nil
}

// externalChains returns the imported chains of cas. From format 8 on, the former ones count too.
func (x *tx) externalChains(cas []*lifecycle.CACert) (chains [][][]byte) {
	for _, ca := range cas {
		chains = append(chains, externalChain(ca))
	}
	if x.Cluster().Format < command.Format8 {
		return chains
	}
	for _, ca := range cas {
		for _, link := range x.importedLinks(ca) {
			chains = append(chains, link.DERs())
		}
	}
	return chains
}

// entryFor returns the entry that lists ca or a certificate above it, or nil.
func (s *signedCRL) entryFor(ca *lifecycle.CACert) *lifecycle.CRLEntry {
	for _, der := range externalChain(ca) {
		cert := certFacts(der)
		serial := lifecycle.NewRawSerial(cert.Serial)
		i := slices.IndexFunc(s.Entries, func(e lifecycle.CRLEntry) bool { return e.Serial == serial })
		if i >= 0 && bytes.Equal(cert.Issuer, s.Issuer) && s.parent.Signed(der) {
			return &s.Entries[i]
		}
	}
	return nil
}

func storedCRL(row *lifecycle.ParentCRL) *signedCRL {
	facts, _ := lifecycle.ReadCRL(row.DER) // the import has parsed it
	return &signedCRL{facts, *row, certFacts(row.Parent)}
}

// KnownParentCRLs is ParentCRLs with a row for each pending CRL, which precedes the one that nodes serve.
func (r rows) KnownParentCRLs() (all []*lifecycle.ParentCRL) {
	for _, row := range r.ParentCRLs() {
		all = append(all, withPending(row)...)
	}
	return all
}

func withPending(row *lifecycle.ParentCRL) []*lifecycle.ParentCRL {
	if row.Pending == nil {
		return []*lifecycle.ParentCRL{row}
	}
	pending := *row
	pending.DER, pending.Number = row.Pending, row.PendingNumber
	return []*lifecycle.ParentCRL{&pending, row}
}

// externalRevocation returns ca's revocation according to the stored and pending CRLs, or nil.
func (x *tx) externalRevocation(ca *lifecycle.CACert) (r *lifecycle.CertRevocation) {
	for _, row := range x.KnownParentCRLs() {
		if e := storedCRL(row).entryFor(ca); e != nil && !permanent(r) && !x.holdEnded(row, e) {
			r = &lifecycle.CertRevocation{Reason: e.Reason, At: max(1, min(e.At, x.now())), By: x.head.Actor, Comment: "from the CRL of its parent", Index: x.index}
		}
	}
	return r
}

// holdEnded reports whether an entry of a stored CRL is a hold that its signer, which was imported
// since, has released.
func (x *tx) holdEnded(crl *lifecycle.ParentCRL, e *lifecycle.CRLEntry) bool {
	if e.Reason != lifecycle.CertificateHold || x.Cluster().Format < command.Format8 {
		return false
	}
	return slices.ContainsFunc(x.view().CACerts(""), func(ca *lifecycle.CACert) bool {
		isSigner := sameCA(ca.DER, crl.Parent) && x.OperatedCA(ca.KID) != nil
		return isSigner && holdReleased(x.coldGet, lifecycle.UntrackedID{KID: ca.KID, Serial: e.Serial}, e.At)
	})
}

// followEndedHold releases the CAs that an imported CRL put on hold through the certificate id, whose
// signer has been imported since. It leaves other holds alone, because the caller has no permission for them.
func (x *tx) followEndedHold(id lifecycle.UntrackedID) {
	signer := x.caCertByKID(id.KID)
	if signer == nil || x.Cluster().Format < command.Format8 {
		return
	}
	isReleased := func(der []byte) bool {
		return lifecycle.NewRawSerial(certFacts(der).Serial) == id.Serial && signedFirst(signer.DER, [][]byte{der})
	}
	released := false
	for _, ca := range x.view().CACerts("") {
		held := ca.Revocation != nil && !permanent(ca.Revocation)
		if held && slices.ContainsFunc(externalChain(ca), isReleased) && x.externalRevocation(ca) == nil {
			row := *ca
			row.Revocation = nil
			x.putCACert(row)
			x.record(Leaf{Kind: EventIssuerReleased, Key: ca.Issuer, Version: ca.Version, KID: ca.KID})
			released = true
		}
	}
	if released {
		x.linkImportedParents()
	}
}

func (x *tx) importParentCRL(c *command.ImportParentCRL) Outcome {
	name := string(c.Issuer)
	if x.Issuer(c.Issuer) == nil {
		return refuse(IssuerNotFound, name, "no such issuer")
	}
	facts, err := lifecycle.ReadCRL(c.CRL)
	if err != nil {
		return refuse(Invalid, name, "%v", err)
	}
	crl := x.verifyParentCRL(c.CRL, facts, x.view().CACerts(c.Issuer))
	if crl == nil {
		return refuse(Invalid, name, "the CRL was not signed by an external CA above %s: check the file, and import the CA certificate together with its chain: chancery issuer import %[1]s", name)
	}
	if o := x.putParentCRL(crl, c.Issuer, c.Comment); !o.OK() {
		return o
	}
	x.followParentCRLs(true)
	return Outcome{Subject: name, Key: c.Issuer}
}

// putParentCRL stores a CRL, unless it is the stored one.
func (x *tx) putParentCRL(crl *signedCRL, issuer lifecycle.KeyID, comment string) Outcome {
	name, key, row := string(issuer), parentCRLKey(crl.parent), crl.row
	if old := get[lifecycle.ParentCRL](x.hot, TableParentCRLs, key); old != nil {
		if bytes.Equal(old.DER, row.DER) {
			return Outcome{}
		}
		for _, known := range withPending(old) {
			if o := x.checkSupersedes(name, crl, known); !o.OK() {
				return o
			}
		}
		row.Parent, row.First = old.Parent, old.First
		if old.KeyID != nil {
			row.KeyID = old.KeyID
		}
	}
	put(x, TableParentCRLs, key, &row)
	sum := sha256.Sum256(row.DER)
	x.record(Leaf{Kind: EventParentCRLImported, Key: issuer, Count: len(crl.Entries), Digest: hex.EncodeToString(sum[:]), After: fmt.Sprint(row.Number), Detail: comment})
	return Outcome{}
}

// checkSupersedes refuses a CRL that is older than old, or drops one of its permanent revocations of a CA.
func (x *tx) checkSupersedes(name string, crl *signedCRL, old *lifecycle.ParentCRL) Outcome {
	row := crl.row
	before := storedCRL(old)
	switch {
	case bytes.Equal(old.DER, row.DER):
		return Outcome{}
	case row.Number <= old.Number:
		return refuse(Invalid, name, "the cluster already has CRL %d of this parent, and this is another CRL with number %d: have the parent sign one with a higher number", old.Number, row.Number)
	}
	for _, ca := range x.view().CACerts("") {
		if e := before.entryFor(ca); e != nil && e.Reason != lifecycle.CertificateHold && x.now() <= ca.NotAfter && crl.entryFor(ca) == nil {
			return refuse(Invalid, name, "the CRL omits serial %s, which CRL %d revoked: have the parent revoke it again", e.Serial, old.Number)
		}
		if e := x.omittedFormerEntry(ca, before, crl); e != nil {
			return refuse(Invalid, name, "the CRL omits serial %s, which CRL %d revoked: have the parent revoke it again", e.Serial, old.Number)
		}
	}
	return Outcome{}
}

// omittedFormerEntry returns the revocation of an unexpired former certificate of ca that the CRL
// before has and next lacks, or nil.
func (x *tx) omittedFormerEntry(ca *lifecycle.CACert, before, next *signedCRL) *lifecycle.CRLEntry {
	if x.Cluster().Format < command.Format8 {
		return nil
	}
	for _, link := range x.importedLinks(ca) {
		for _, cert := range link.Certs {
			row := &lifecycle.CACert{DER: cert.DER}
			e := before.entryFor(row)
			revoked := e != nil && e.Reason != lifecycle.CertificateHold
			if revoked && x.now() <= min(cert.NotAfter, link.Own().NotAfter) && next.entryFor(row) == nil {
				return e
			}
		}
	}
	return nil
}

// followParentCRLs revokes the CA certificates that the stored CRLs list. If release is set, it
// also ends the holds that they no longer list.
func (x *tx) followParentCRLs(release bool) {
	var stopped []lifecycle.KeyID
	for _, ca := range x.view().CACerts("") {
		row, old := *ca, ca.Revocation
		row.Revocation = x.externalRevocation(ca)
		leaf := Leaf{Kind: EventIssuerReleased, Key: ca.Issuer, Version: ca.Version, KID: ca.KID}
		switch r := row.Revocation; {
		case r != nil && (old == nil || permanent(r) && (!permanent(old) || r.Reason.IsCompromise() && !old.Reason.IsCompromise())):
			leaf.Kind, leaf.Reason = EventIssuerRevoked, string(r.Reason)
			stopped = append(stopped, ca.Issuer)
		case r != nil || old == nil || permanent(old) || ca.ParentKID != "" || !release:
			continue
		}
		x.putCACert(row)
		x.record(leaf)
	}
	switch stopped = slices.Compact(stopped); {
	case len(stopped) == 1:
		x.openFence(EventIssuerRevoked, stopped[0], nil, "")
	case len(stopped) > 1:
		x.openFence(EventIssuerRevoked, "", nil, "")
	}
}

// parentCRL records the whole CRL, so that a recovery also serves it again.
func (d *detector) parentCRL(_, now *lifecycle.ParentCRL) {
	for _, l := range d.leaves {
		if l.Kind == EventParentCRLImported {
			d.add(lifecycle.Withdrawal{Kind: lifecycle.ParentCRLImported, Key: l.Key, CRLNumber: now.Number, CRL: now.DER})
			return
		}
	}
}

func (x *tx) reapplyParentCRL(w *lifecycle.Withdrawal) Outcome {
	facts, err := lifecycle.ReadCRL(w.CRL)
	if err != nil {
		return incompleteRecord()
	}
	crl := x.verifyParentCRL(w.CRL, facts, x.view().CACerts(""))
	switch {
	case crl == nil && len(facts.Entries) == 0:
		return unknownSubject()
	case crl == nil:
		return needsReview("this state has no CA certificate below the parent: import the parent's newest CRL again after the certificate")
	}
	old := get[lifecycle.ParentCRL](x.hot, TableParentCRLs, parentCRLKey(crl.parent))
	if old != nil && (old.Number > crl.Number || bytes.Equal(old.DER, w.CRL)) {
		return unchanged()
	}
	// Nodes serve the stored CRL, so storing this one would end the hold for verifiers.
	newer := old != nil && crl.Number > old.Number
	if newer && x.distrustsRecords() && slices.ContainsFunc(withPending(old), crl.omitsHoldOf) {
		if crl.Number > old.PendingNumber {
			for _, known := range withPending(old) {
				if o := x.checkSupersedes(string(w.Key), crl, known); !o.OK() {
					return needsReview("no revocation of CRL %d was applied: %s", crl.Number, o.Detail)
				}
			}
			row := *old
			row.Pending, row.PendingNumber = crl.row.DER, crl.Number
			put(x, TableParentCRLs, parentCRLKey(crl.parent), &row)
			x.followParentCRLs(false)
		}
		return needsReview("CRL %d of the parent ends a hold, which requires an admin's signature: the CAs that it lists are revoked, but nodes serve CRL %d until you import it again", crl.Number, old.Number)
	}
	if o := x.putParentCRL(crl, w.Key, ""); !o.OK() {
		return needsReview("%s", o.Detail)
	}
	x.followParentCRLs(false)
	return Outcome{}
}

// omitsHoldOf reports whether s lacks a certificate that an earlier CRL puts on hold.
func (s *signedCRL) omitsHoldOf(earlier *lifecycle.ParentCRL) bool {
	listed := map[lifecycle.RawSerial]bool{}
	for _, e := range s.Entries {
		listed[e.Serial] = true
	}
	return slices.ContainsFunc(storedCRL(earlier).Entries, func(e lifecycle.CRLEntry) bool {
		return e.Reason == lifecycle.CertificateHold && !listed[e.Serial]
	})
}

func (c *Continuity) keepParentCRLs(v *View) {
	for _, old := range v.ParentCRLs() {
		c.add(old.Rev, finalRow{id: rowID{TableParentCRLs, parentCRLKey(certFacts(old.Parent))}, required: true,
			holds: onDecoded(func(now *lifecycle.ParentCRL) bool {
				return max(now.Number, now.PendingNumber) >= max(old.Number, old.PendingNumber)
			})})
	}
}
