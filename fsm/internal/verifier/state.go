// Package verifier has the rules that turn a machine's reports into its state for a revocation.
//
// A machine is tested only if its service was seen to reject a sample of that revocation, of a later one
// on the same list, or of the key that signed the certificate, and the sample is still revoked.
//
// Another certificate stands for a revoked one only if they have the same revocation URLs; see URLGroup.
//
// A report with endpoints has its own rules, from format 9 on. Each endpoint must be tested, results outlast
// an inconclusive round, and a later X.509 revocation counts only as coversDespiteCache describes.
//
// The events of Apply depend on these rules, so the result for a revoked key and a report of a released
// format must not change.
package verifier

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A Revocation revokes one key pair, or certificates that it has signed.
type Revocation struct {
	Key     lifecycle.KeyID
	Purpose lifecycle.Purpose
	KID     string
	At      lifecycle.Instant

	CertIndex   uint64            // the entry that revoked the certificates; 0 if the key pair is revoked
	ListedIndex uint64            // a KRL or CRL with this entry rejects what is revoked; 0 = none does
	RemovedAt   lifecycle.Instant // when the key pair was revoked, or left the trust set if that was earlier; 0 = neither
	CertifiedAt lifecycle.Instant // when a CA in its chain last got a certificate
	Untestable  string            // why no probe can show a rejection; "" if one can

	// NewPathAt returns when a CA in any of the key's chains last got another parent or cross-signer. It
	// may be nil, and is called only for a machine that has rejected the CA, because it reads cold rows.
	NewPathAt func() lifecycle.Instant

	// Stands reports whether the revocation for which a sample was rejected is still in force.
	Stands func(lifecycle.ProbedSample) bool

	URLGroups URLGroups // of the revoked X.509 certificates; if it is empty, no URLs are compared
	URLsOf    URLReader // must be set if there are URLGroups

	// These fields matter only for reports with endpoints.
	Certificates []Certificate              // that are revoked; if it is empty, they are unknown
	ClientsOnly  func(consumer string) bool // must be set if Untestable is AlsoForServers
}

// A Certificate is one of the certificates of a Revocation.
type Certificate struct {
	KID      string
	Serial   string            // "" for any number of unknown certificates
	Index    uint64            // the entry that put it on the list
	NotAfter lifecycle.Instant // 0 if unknown
}

// AlsoForServers is the value of Revocation.Untestable for certificates that can authenticate a server.
const AlsoForServers = "the certificate is not only for clients, and a probe does not test which servers a service accepts"

// A Result is the state of a machine.
type Result struct {
	State    lifecycle.VerifierState
	Detail   string            // why it is not tested, or what its test has omitted
	TestedAt lifecycle.Instant // 0 unless it is tested and the time is on record

	// Unrepeated means that the service was tested, but that its probe no longer has a certificate to repeat that.
	Unrepeated bool
	// NeverAccepted means that the service rejected a later revocation on the list, which does not count.
	NeverAccepted bool
	// Untestable is why the machine's probe cannot make it tested; "" if it may yet.
	Untestable string
}

func trusts(why string) Result { return Result{State: lifecycle.VerifierTrusts, Detail: why} }
func silent(why string) Result { return Result{State: lifecycle.VerifierSilent, Detail: why} }
func loaded(why string) Result { return Result{State: lifecycle.VerifierLoaded, Detail: why} }

// testedAt returns the result for an endpoint that has passed its test.
func (r *Revocation) testedAt(at lifecycle.Instant, e *lifecycle.ProbedEndpoint) Result {
	result := Result{State: lifecycle.VerifierTested, TestedAt: at}
	switch {
	case r.Purpose != lifecycle.ForCertificate || e.Resumption != lifecycle.ResumptionUntested:
	case strings.HasPrefix(e.Target, "https://"):
		result.Detail = "session resumption was not tested: upgrade the machine's agent, and finish the cluster's upgrade"
	default:
		result.Detail = "session resumption was not tested, because that needs an https probe"
	}
	return result
}

// StateOf combines a machine's probe and files. If they disagree, the less safe one counts.
func (r *Revocation) StateOf(row *lifecycle.Confirmation, now lifecycle.Instant) Result {
	if len(row.Reported().Endpoints) > 0 {
		return r.stateOfEndpoints(row, now)
	}
	files, probe := r.stateOfFiles(row, now), row.Reported().Probe
	if probe == nil {
		return files
	}
	accepted := slices.ContainsFunc(probe.Accepted, r.isMissedWith)
	rejection := slices.IndexFunc(probe.Rejected, r.isShownBy)
	switch {
	case accepted && probe.Inconclusive != "":
		return trusts("the running service accepted a sample, and its last probe is inconclusive: " + probe.Inconclusive)
	case accepted:
		return trusts("the running service accepted a sample")
	case files.State == lifecycle.VerifierTrusts:
		return files
	case probe.Inconclusive != "":
		return silent("its probe is inconclusive: " + probe.Inconclusive)
	case rejection >= 0 && r.Untestable != "":
		return loaded(r.Untestable)
	case rejection >= 0:
		return r.ifSameURLs(r.testedAt(probe.Rejected[rejection].At, new(lifecycle.ProbedEndpoint)), probe.Rejected, now)
	case len(probe.Accepted) > 0:
		return silent("the running service accepted a sample of another revocation")
	}
	return files
}

func (r *Revocation) revokesKey() bool { return r.CertIndex == 0 }

func isOfKey(s lifecycle.ProbedSample) bool { return s.Index == 0 }

// isMissedWith reports whether a service that accepts a sample lacks this revocation too. A test
// certificate stands for its whole list.
func (r *Revocation) isMissedWith(accepted lifecycle.ProbedSample) bool {
	return accepted.KID == r.KID && isOfKey(accepted) == r.revokesKey() && (accepted.Test || accepted.Index <= r.CertIndex)
}

// isShownBy reports whether a rejection shows that the service enforces this revocation.
func (r *Revocation) isShownBy(rejected lifecycle.ProbedSample) bool {
	return Covers(rejected, lifecycle.ProbedSample{KID: r.KID, Index: r.CertIndex}) && r.Stands(rejected)
}

// Covers reports whether a service that enforces the revocation of s also rejects other.
func Covers(s, other lifecycle.ProbedSample) bool {
	listedLater := !isOfKey(other) && s.Index >= other.Index
	return s.KID == other.KID && (isOfKey(s) || listedLater)
}

func (r *Revocation) stateOfFiles(row *lifecycle.Confirmation, now lifecycle.Instant) Result {
	report := row.Reported()
	_, hasKey := slices.BinarySearch(row.KIDs, r.KID)
	hasRevokedKey := hasKey && r.revokesKey()
	switch {
	case report.Files == lifecycle.NoFiles && hasRevokedKey:
		return trusts("the running service accepted the key")
	case report.Files == lifecycle.NoFiles:
		return silent("it reports no files, and " + r.whyUntested(report.Probe))
	case report.Files == lifecycle.CRLFiles:
		if r.lacksChain(row, now) || r.isOn(report.List(r.KID)) {
			return loaded(r.whyUntested(report.Probe))
		}
		return trusts("its roots and CRLs accept it")
	case r.Purpose == lifecycle.ForCertificate:
		return silent("it reports public keys, not CRLs: run consumer run --format crl for " + string(r.Key))
	case r.isOn(report.List("")):
		return loaded(r.whyUntested(report.Probe))
	case hasRevokedKey:
		return trusts("it has the key")
	case hasKey && report.List("") != nil:
		return trusts("it has an older KRL")
	case hasKey:
		return silent("it reports no KRL: run consumer run --format ssh of this release")
	case r.mayHaveLoadedSince(row, now):
		return silent("it may have loaded the key after its last report")
	}
	return loaded(r.whyUntested(report.Probe))
}

// isOn reports whether a CRL or KRL, which may be nil, contains the revocation.
func (r *Revocation) isOn(list *lifecycle.LoadedList) bool {
	return list != nil && r.ListedIndex != 0 && list.Index >= r.ListedIndex
}

// lacksChain reports whether the machine's roots and CRLs leave the CA without a valid chain.
func (r *Revocation) lacksChain(row *lifecycle.Confirmation, now lifecycle.Instant) bool {
	// A root that was absent may have been added since, so an expired report must postdate the revocation.
	recent := row.Standing(now) || row.At >= r.RemovedAt
	// So must one from before the CA got another chain, which may lead to one of the machine's roots.
	// A mere renewal after the revocation of the key does not reopen the incident.
	sawChain := row.At >= min(r.CertifiedAt, max(r.At, r.RemovedAt))
	if r.CertIndex != 0 { // the CA is still in use, so a later chain is as good as the first
		sawChain = row.At >= r.CertifiedAt
	}
	if !recent || !sawChain || !slices.Contains(row.Reported().RejectedCAs, r.KID) {
		return false
	}
	return r.NewPathAt == nil || row.At >= r.NewPathAt()
}

// mayHaveLoadedSince reports whether a machine that reported without the key can have it by now.
func (r *Revocation) mayHaveLoadedSince(row *lifecycle.Confirmation, now lifecycle.Instant) bool {
	if r.RemovedAt == 0 {
		return !row.Standing(now)
	}
	return row.At < r.RemovedAt
}

func (r *Revocation) whyUntested(probe *lifecycle.ProbeResult) string {
	switch {
	case r.Untestable != "":
		return r.Untestable
	case probe == nil:
		return "its running service was not probed"
	case r.Purpose.HasSamples():
		return "its probe had no sample of this revocation, so the service may still accept it"
	}
	return "its probe had no sample of this revocation, or no control with the same names, so the service may still accept it"
}
