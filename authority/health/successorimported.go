package health

import (
	"fmt"
	"math"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// An imported certificate has no requester, and often lasts longer than the first certificates that follow
// it. The matcher therefore pairs the cluster's own certificates first, and then lets each resulting series
// of renewals replace one imported certificate.

// maxSameKey bounds the certificates that a search for a successor with the same key compares.
const maxSameKey = 16

// importedNames finds imported certificates by name, for which the state has no index. It never changes.
type importedNames struct {
	version string
	ids     map[string][]lifecycle.UntrackedID
}

// importedNames parses all imported certificates, unless none was added since the last call.
func (c *ArchiveCache) importedNames(v *state.View) (*importedNames, error) {
	// Imports before format 6 left ImportedIndex unchanged, and a node that catches up may replay some.
	cas, version := v.ImportedCAs(), fmt.Sprintln(v.Position().Epoch, v.Cluster().Format)
	for _, ca := range cas {
		version += fmt.Sprintln(ca.KID, v.CertTally(ca.KID).ImportedIndex)
	}
	c.importedMu.Lock()
	defer c.importedMu.Unlock()
	if c.imported != nil && c.imported.version == version {
		return c.imported, nil
	}
	names := &importedNames{version: version, ids: map[string][]lifecycle.UntrackedID{}}
	for _, ca := range cas {
		if err := names.addCA(v, ca); err != nil {
			return nil, err
		}
	}
	c.imported = names
	return names, nil
}

// addCA reads page by page, so that no read of the state file stays open for long.
func (n *importedNames) addCA(v *state.View, ca *lifecycle.CACert) error {
	for from := (lifecycle.UntrackedID{KID: ca.KID}); ; {
		var page []*state.Imported
		err := v.EachImportedCertificate(from, func(imported *state.Imported) bool {
			page = append(page, imported)
			return len(page) <= state.MaxCertPage
		})
		if err != nil {
			return err
		}
		for _, imported := range page[:min(len(page), state.MaxCertPage)] {
			row, _, err := ImportedRow(v, imported)
			if err != nil {
				continue // its own lookup reports the error
			}
			for _, name := range comparedRow(row).Names() {
				n.ids[name] = append(n.ids[name], imported.ID)
			}
		}
		if len(page) <= state.MaxCertPage {
			return nil
		}
		from = page[state.MaxCertPage].ID
	}
}

// comparedRow returns a result of ImportedRow as the matcher compares it.
func comparedRow(row *lifecycle.Certificate) *lifecycle.Certificate {
	compared := *row
	compared.Index = 0 // the order of the imports says nothing about that of issuance
	if hasAltNames(row) {
		compared.Subject = "" // verifiers ignore the common name, and a renewal may change it
	}
	return &compared
}

func hasAltNames(c *lifecycle.Certificate) bool {
	return len(c.DNS)+len(c.IPs)+len(c.URIs)+len(c.Emails)+len(c.UPNs) > 0
}

// ofImportedByKey compares an imported certificate without alternative names to those that have its key.
// Its common name may be a mere label, such as "server", which a successor replaces with real names.
func (s *successions) ofImportedByKey(id lifecycle.UntrackedID, row *lifecycle.Certificate) (succession, error) {
	view := s.validity.cluster.View
	page, err := view.FindCertificates(state.CertQuery{SPKIHash: row.SPKIHash, From: s.validity.End(row), Limit: maxSameKey})
	if err != nil {
		return succession{}, err
	}
	certs := slices.DeleteFunc(page.Certificates, func(cert *lifecycle.Certificate) bool { return !takesPartInRenewals(cert) })
	sameKey, err := view.ImportedWithKey(row.SPKIHash, maxSameKey)
	if err != nil {
		return succession{}, err
	}
	ids := []lifecycle.UntrackedID{id}
	for _, other := range sameKey {
		if other.NotAfter > row.NotAfter {
			ids = append(ids, other.ID)
		}
	}
	imported, err := importedMembers(view, ids)
	if err != nil {
		return succession{}, err
	}
	for _, c := range imported {
		c.Subject = ""
	}
	return matchSuccessors(s.validity, certs, imported, s.archive).importedResult()[id], nil
}

// importedMembers reads imported certificates for the matcher. It omits those that were revoked before
// their import, because no certificate of the cluster has replaced them.
func importedMembers(v *state.View, ids []lifecycle.UntrackedID) (members []*member, err error) {
	for _, id := range ids {
		imported, err := v.ImportedCertificate(id)
		if err != nil {
			return nil, err
		}
		if imported == nil || (imported.Revocation != nil && imported.Revocation.Index < imported.Index) {
			continue
		}
		row, _, err := ImportedRow(v, imported)
		if err != nil {
			return nil, err
		}
		members = append(members, &member{Certificate: comparedRow(row), imported: imported})
	}
	return members, nil
}

// markSeries sets the start and the last member of each certificate's series of renewals.
func (m *matcher) markSeries() {
	bySerial := map[lifecycle.Serial]*member{}
	for _, c := range m.members {
		bySerial[c.Serial] = c
		switch {
		case c.predecessor != nil:
			c.seriesStart = c.predecessor.seriesStart
		case c.Replaces != nil && bySerial[*c.Replaces] != nil:
			c.seriesStart = bySerial[*c.Replaces].seriesStart
		case c.Series != nil:
			c.seriesStart = c.Series.At()
		default:
			c.seriesStart = c.issued
		}
	}
	for _, c := range slices.Backward(m.members) {
		next := c.successor
		if c.ReplacedBy != nil {
			next = bySerial[*c.ReplacedBy]
		}
		c.last = c
		if next != nil && next.last != nil {
			c.last = next.last
		}
	}
}

// importedEvidence is matcher.strongestFirst for imported predecessors.
func importedEvidence() []evidence {
	later := []period{func(old *member) (from, to lifecycle.Instant) { return old.issued, math.MaxInt64 }}
	endsUnusedSeries := func(next *member) bool {
		return next.imported == nil && next.needsSuccessor() && !next.replacesImported
	}
	isRevoked := func(old *member) bool { return old.Revocation != nil }
	beganInTime := func(old, next *member) bool {
		if isRevoked(old) {
			return next.seriesStart <= old.validUntil
		}
		return next.seriesStart <= old.validUntil.Add(expiredListed)
	}
	return []evidence{
		{key: func(c *member) string { return string(c.SPKIHash) }, candidate: func(*member) bool { return true }, periods: later, anyRequester: true, imported: true},
		// Revoking a certificate after its replacement shows which of several replicas has moved.
		{applies: isRevoked, candidate: endsUnusedSeries, accepts: beganInTime, periods: later, anyRequester: true, imported: true},
		{candidate: endsUnusedSeries, accepts: beganInTime, periods: later, anyRequester: true, imported: true},
	}
}

// importedResult returns the successions of the imported members.
func (m *matcher) importedResult() map[lifecycle.UntrackedID]succession {
	guessed := map[string]bool{} // by nameSet
	for _, c := range m.members {
		if c.imported != nil && c.successor != nil && c.Revocation == nil && !slices.Equal(c.SPKIHash, c.successor.SPKIHash) {
			guessed[c.nameSet] = true
		}
	}
	all := map[lifecycle.UntrackedID]succession{}
	for _, c := range m.members {
		switch {
		case c.imported == nil:
		case c.successor != nil:
			all[c.imported.ID] = succession{successor: c.successor.Certificate}
		case guessed[c.nameSet]:
			all[c.imported.ID] = succession{doubt: doubtImportedReplicas}
		default:
			all[c.imported.ID] = succession{doubt: c.doubt}
		}
	}
	return all
}
