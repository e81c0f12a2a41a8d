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
}

func (v *Validity) successions() (*successions, error) {
	if v.derived == nil {
		archive, err := cmp.Or(v.cluster.Archive, new(ArchiveCache)).read(v.cluster.View)
		if err != nil {
			return nil, err
		}
		v.derived = &successions{validity: v, archive: archive, serials: map[string][]lifecycle.Serial{}, byName: map[string]map[lifecycle.Serial]succession{}}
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
	names := cert.Names()
	slices.Sort(names)
	rarest, fewest := "", 0
	for _, name := range names[:min(len(names), maxNamesCounted)] {
		count, err := s.count(name)
		if err != nil {
			return succession{}, err
		}
		if count <= 1 {
			return succession{}, nil
		}
		if rarest == "" || count < fewest {
			rarest, fewest = name, count
		}
	}
	if rarest == "" {
		return succession{}, nil
	}
	serials := s.serials[rarest]
	if excess := len(serials) - maxPerName; excess > 0 {
		// Without the certificates of its own generation, their successors would seem free.
		if issuedAt(cert)-lifetime(cert) <= serials[excess-1].At() {
			return succession{doubt: doubtTooMany}, nil
		}
		serials = serials[excess:]
	}
	if s.byName[rarest] == nil {
		certs, err := s.validity.cluster.View.CertificatesOf(serials)
		if err != nil {
			return succession{}, err
		}
		certs = slices.DeleteFunc(certs, func(cert *lifecycle.Certificate) bool { return cert == nil || !takesPartInRenewals(cert) })
		s.byName[rarest] = matchSuccessors(s.validity, append(certs, s.archive.named(rarest)...), s.archive.omittedUntil)
	}
	return s.byName[rarest][cert.Serial], nil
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
