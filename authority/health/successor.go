package health

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	// maxPerName bounds the certificates with one name that are compared. The newest ones are.
	maxPerName = 20_000
	// maxNamesCounted bounds the search for the name that a certificate shares with the fewest others.
	maxNamesCounted = 8
)

// A doubt is a reason why a statement about a certificate's replacement may be wrong.
type doubt string

// The warnings must not name a certificate, because every webhook receives them.
const (
	doubtReplicas doubt = "machines that request the same names with one credential cannot be told apart, so the one that has stopped renewing " +
		"may hold another certificate for these names: give each machine its own token"
	doubtRepeated doubt = "a certificate counts as replaced because its credential requested the same names again soon afterwards, " +
		"although two machines may use them: give each machine its own token"
	doubtTooMany doubt = "too many certificates have the same name to compare them all, so some count as not replaced although they may be: " +
		"give each machine a name of its own, or renew with chancery cert renew"
	doubtArchive doubt = "older archived certificates were not read, so among machines that share a name and a credential, " +
		"one that has stopped renewing may be missing: give each machine its own token"
	doubtExpired doubt = "some certificates that expired in the last 7 days were not read, so one that was not renewed may be missing: " +
		"chancery cert list --status expired"
	doubtImportedReplicas doubt = "imported certificates with the same names cannot be told apart, so another of them may be the one that was not replaced: " +
		"revoke those that are no longer in use, with --reason superseded"
	doubtImported doubt = "too many imported certificates are due to compare them all, so the later ones count as not replaced: select an earlier date"
)

// A succession is a certificate's place among its renewals.
type succession struct {
	successor *lifecycle.Certificate // nil if none was derived
	inSeries  bool                   // it is the result of a regular renewal, so another one is expected
	doubt     doubt
}

// successions derives and caches the successions of the certificates of one View.
type successions struct {
	validity *Validity
	archive  *archived
	serials  map[string][]lifecycle.Serial // by name, oldest first
	byName   map[string]map[lifecycle.Serial]succession

	importedNames  *importedNames // nil until it is needed
	importedByName map[string]map[lifecycle.UntrackedID]succession
}

func (v *Validity) successions() (*successions, error) {
	if v.derived == nil {
		archive, err := cmp.Or(v.cluster.Archive, new(ArchiveCache)).read(v.cluster.View)
		if err != nil {
			return nil, err
		}
		v.derived = &successions{validity: v, archive: archive, serials: map[string][]lifecycle.Serial{}, byName: map[string]map[lifecycle.Serial]succession{},
			importedByName: map[string]map[lifecycle.UntrackedID]succession{}}
	}
	return v.derived, nil
}

func (v *Validity) successionOf(cert *lifecycle.Certificate) (succession, error) {
	all, err := v.successions()
	if err != nil {
		return succession{}, err
	}
	return all.of(cert)
}

// takesPartInRenewals reports whether a client received cert and has to replace it. A person gets a new
// SSH login when they need one.
func takesPartInRenewals(cert *lifecycle.Certificate) bool {
	received := cert.State != lifecycle.CertIntent && (cert.Revocation == nil || !cert.Revocation.Unrecorded)
	return received && !followsCurrentChain(cert) && len(cert.Logins) == 0
}

// of compares cert with the certificates that share its rarest name, which every successor has.
func (s *successions) of(cert *lifecycle.Certificate) (succession, error) {
	name, err := s.rarestName(cert, nil)
	if err != nil || name == "" {
		return succession{}, err
	}
	if s.hasTooMany(name, cert) {
		return succession{doubt: doubtTooMany}, nil
	}
	if s.byName[name] == nil {
		certs, err := s.named(name)
		if err != nil {
			return succession{}, err
		}
		s.byName[name] = matchSuccessors(s.validity, certs, nil, s.archive).result()
	}
	return s.byName[name][cert.Serial], nil
}

// ofImported is the same for a result of ImportedRow.
func (s *successions) ofImported(id lifecycle.UntrackedID, row *lifecycle.Certificate) (_ succession, err error) {
	cluster := s.validity.cluster
	if s.importedNames == nil {
		if s.importedNames, err = cmp.Or(cluster.Archive, new(ArchiveCache)).importedNames(cluster.View); err != nil {
			return succession{}, err
		}
	}
	name, err := s.rarestName(comparedRow(row), s.importedNames.ids)
	if err != nil || name == "" {
		return succession{}, err
	}
	ids := s.importedNames.ids[name]
	if len(ids) > maxPerName {
		return succession{doubt: doubtTooMany}, nil
	}
	if s.importedByName[name] == nil {
		certs, err := s.named(name)
		if err != nil {
			return succession{}, err
		}
		imported, err := importedMembers(cluster.View, ids)
		if err != nil {
			return succession{}, err
		}
		s.importedByName[name] = matchSuccessors(s.validity, certs, imported, s.archive).importedResult()
	}
	return s.importedByName[name][id], nil
}

// rarestName returns the name that cert shares with the fewest certificates, including those in imported.
// It returns "" if no other certificate has all of its names.
func (s *successions) rarestName(cert *lifecycle.Certificate, imported map[string][]lifecycle.UntrackedID) (string, error) {
	names := cert.Names()
	slices.Sort(names)
	rarest, fewest := "", 0
	for _, name := range names[:min(len(names), maxNamesCounted)] {
		count, err := s.count(name)
		count += len(imported[name])
		if err != nil || count <= 1 {
			return "", err
		}
		if rarest == "" || count < fewest {
			rarest, fewest = name, count
		}
	}
	return rarest, nil
}

// hasTooMany reports whether named omits certificates of the generation of cert, whose successors would
// then seem free.
func (s *successions) hasTooMany(name string, cert *lifecycle.Certificate) bool {
	serials := s.serials[name]
	excess := len(serials) - maxPerName
	return excess > 0 && issuedAt(cert)-lifetime(cert) <= serials[excess-1].At()
}

// named returns the newest stored and archived certificates with a name that count has seen.
func (s *successions) named(name string) ([]*lifecycle.Certificate, error) {
	serials := s.serials[name]
	certs, err := s.validity.cluster.View.CertificatesOf(serials[max(0, len(serials)-maxPerName):])
	if err != nil {
		return nil, err
	}
	certs = slices.DeleteFunc(certs, func(cert *lifecycle.Certificate) bool { return cert == nil || !takesPartInRenewals(cert) })
	return append(certs, s.archive.named(name)...), nil
}

// count returns how many certificates have a name, and stores the serial numbers of those in the state.
func (s *successions) count(name string) (int, error) {
	serials, ok := s.serials[name]
	if !ok {
		var err error
		if serials, err = s.validity.cluster.View.SerialsNamed(name); err != nil {
			return 0, err
		}
		s.serials[name] = serials
	}
	count := len(serials)
	for _, f := range s.archive.files {
		count += len(f.byName[name])
	}
	return count, nil
}

// Reissued reports whether another certificate of the same kind, SSH or X.509, covers all names of
// cert and verifies for longer. That shows that the names can be served, but not that the holder of
// cert has renewed it: see RenewalOf.
func (v *Validity) Reissued(cert *lifecycle.Certificate) (bool, error) {
	names, end := cert.Names(), max(v.End(cert), v.cluster.Now)
	if len(names) == 0 {
		return false, nil
	}
	page, err := v.cluster.View.FindCertificates(state.CertQuery{Name: names[0], States: []lifecycle.CertState{lifecycle.CertIssued}, From: end + 1, Limit: 20})
	return slices.ContainsFunc(page.Certificates, func(other *lifecycle.Certificate) bool {
		covered := other.Names()
		newer := other.NotAfter > cert.NotAfter || other.Index > cert.Index
		return newer && other.SSH() == cert.SSH() && v.End(other) > end && !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(covered, name) })
	}), err
}
