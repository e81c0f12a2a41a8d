package verifier

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// shortTestTokenLifetime is what remains of a test JWT before its renewal, if the key's max_ttl is five minutes.
const shortTestTokenLifetime = 3 * lifecycle.Minute

// noTestToken is a value of Result.Untestable.
const noTestToken = "the service's 401s all look alike, and no unexpired test JWT that it had accepted is left for a revoked key pair; " +
	"errors that distinguish an expired token from a bad signature would allow the test, and a longer max_ttl leaves more time for the next"

// LessSafe combines the results for two endpoints or key pairs of one machine. It prefers a if they have the
// same state, unless only b is final or has a detail.
func LessSafe(a, b Result) Result {
	least := a
	onlyBIsFinal := b.Untestable != "" && a.Untestable == ""
	onlyBHasDetail := b.Detail != "" && a.Detail == ""
	if !b.State.AtLeast(a.State) || (b.State == a.State && (onlyBIsFinal || onlyBHasDetail)) {
		least = b
	}
	least.TestedAt = min(a.TestedAt, b.TestedAt)
	least.Unrepeated = a.Unrepeated || b.Unrepeated
	return least
}

// stateOfEndpoints returns the state of the least safe endpoint.
func (r *Revocation) stateOfEndpoints(row *lifecycle.Confirmation, now lifecycle.Instant) (least Result) {
	files, endpoints := r.stateOfFiles(row, now), row.Reported().Endpoints
	for n := range endpoints {
		result := r.stateOfEndpoint(row, &endpoints[n], files, now)
		isAboutFiles := result == files && files.State == lifecycle.VerifierTrusts
		if result.Detail != "" && !isAboutFiles {
			result.Detail = endpoints[n].Target + ": " + result.Detail
		}
		if n == 0 {
			least = result
		}
		least = LessSafe(least, result)
	}
	return least
}

// StateOfEndpoint is StateOf for one of a machine's endpoints.
func (r *Revocation) StateOfEndpoint(row *lifecycle.Confirmation, e *lifecycle.ProbedEndpoint, now lifecycle.Instant) Result {
	return r.stateOfEndpoint(row, e, r.stateOfFiles(row, now), now)
}

func (r *Revocation) stateOfEndpoint(row *lifecycle.Confirmation, e *lifecycle.ProbedEndpoint, files Result, now lifecycle.Instant) Result {
	probe, hasFiles := &e.Result, row.Reported().Files != lifecycle.NoFiles
	accepted := slices.ContainsFunc(probe.Accepted, r.isMissedWith)
	proof, isProven := r.proofOf(probe.Rejected, now)
	lacksToken := r.revokesKey() && slices.Contains(e.Untestable, r.KID)
	retire := "chancery consumer retire " + row.Consumer + " --instance " + row.Instance + " --comment TEXT"
	switch {
	case accepted && e.IsRemoved():
		return trusts(r.acceptanceText() + ", and is no longer probed: probe it again, or retire the machine")
	case accepted && probe.Inconclusive != "":
		return trusts(r.acceptanceText() + ", and its last probe is inconclusive: " + probe.Inconclusive)
	case accepted && lacksToken:
		result := withoutTestToken(trusts(r.acceptanceText() + ", and that"))
		result.Detail += "; if it is fixed: " + retire
		return result
	case accepted && r.mayLackTestToken(e, now):
		return trusts(r.acceptanceText() + "; if it is fixed, but its 401s all look alike and the test JWT has expired, no probe can show that: " + retire)
	case accepted && e.Resumption == lifecycle.ResumptionAccepted:
		return trusts(r.acceptanceText() + ", because it resumes revoked sessions: disable session resumption, as in docs/guides/verifiers.md#configure-your-server")
	case accepted:
		return trusts(r.acceptanceText())
	case files.State == lifecycle.VerifierTrusts && (hasFiles || !isProven):
		return files // without files, it is about a control, which is older than a rejection
	case e.AcceptsForgery:
		return silent("the running service accepted a forgery, so it may accept anything")
	case isProven && proof.State == lifecycle.VerifierTested:
		return r.ifSameURLs(r.ifTestable(r.testedAt(proof.TestedAt, e), row.Consumer), probe.Rejected, now)
	case len(probe.Accepted) > 0:
		return silent("the running service accepted another revoked key or certificate")
	case isProven && e.Resumption == lifecycle.ResumptionUndecided:
		proof.Detail = whyUnproven(e)
		return proof
	case isProven:
		return proof
	case probe.Inconclusive != "" && !hasFiles:
		return silent("its probe is inconclusive: " + probe.Inconclusive)
	case probe.Inconclusive != "" && files.State == lifecycle.VerifierLoaded:
		return loaded("its probe is inconclusive: " + probe.Inconclusive)
	case !r.isTestable(row.Consumer):
		return files
	case lacksToken && files.State == lifecycle.VerifierLoaded:
		return withoutTestToken(loaded("this revocation"))
	case lacksToken && !hasFiles:
		return withoutTestToken(silent("it reports no files, and this revocation"))
	case files.State == lifecycle.VerifierLoaded:
		return loaded(whyUnproven(e))
	case !hasFiles:
		return silent("it reports no files, and " + whyUnproven(e))
	}
	return files
}

// withoutTestToken completes a result whose detail ends with what cannot be tested.
func withoutTestToken(r Result) Result {
	r.Detail += " cannot be tested any more: " + noTestToken
	r.Untestable = noTestToken
	return r
}

// mayLackTestToken reports whether the JWT with which an endpoint could refute its acceptance may have expired.
func (r *Revocation) mayLackTestToken(e *lifecycle.ProbedEndpoint, now lifecycle.Instant) bool {
	return r.Purpose.SignsTokens() && slices.ContainsFunc(e.Result.Accepted, func(s lifecycle.ProbedSample) bool {
		return r.isMissedWith(s) && now >= s.At.Add(shortTestTokenLifetime)
	})
}

func (r *Revocation) acceptanceText() string {
	if r.revokesKey() {
		return "the running service accepted the revoked key"
	}
	return "the running service accepted a revoked certificate"
}

func whyUnproven(e *lifecycle.ProbedEndpoint) string {
	if !e.HasControl {
		return "its probe has not finished, or has no valid key or certificate to compare with"
	}
	if e.Resumption == lifecycle.ResumptionUndecided {
		return "the service resumes sessions, and its probe has no recent session of a revoked certificate: keep the agent running until the next test, or disable session resumption"
	}
	return "its probe has not tested this revocation yet, so the service may still accept it"
}

func (r *Revocation) isTestable(consumer string) bool {
	return r.Untestable == "" || (r.Untestable == AlsoForServers && r.ClientsOnly(consumer))
}

// ifTestable returns tested, unless the rejection of a client does not show that the service is safe.
func (r *Revocation) ifTestable(tested Result, consumer string) Result {
	switch {
	case r.isTestable(consumer):
		return tested
	case r.Untestable == AlsoForServers:
		return loaded("it rejected the certificate as a client, but may accept it from a server; if it verifies only clients, " +
			"record that: chancery consumer register " + consumer + " --replace ... --clients-only")
	}
	return loaded(r.Untestable)
}

// proofOf returns what an endpoint's rejections show: tested, or loaded if they show only that the service
// has had a list with the revocation. found is false if they show nothing.
func (r *Revocation) proofOf(rejected []lifecycle.ProbedSample, now lifecycle.Instant) (proof Result, found bool) {
	certificates := r.Certificates
	if len(certificates) == 0 || r.revokesKey() || r.Purpose != lifecycle.ForCertificate {
		certificates = []Certificate{{KID: r.KID, Index: r.CertIndex, NotAfter: lastExpiry(certificates)}}
	}
	for n, c := range certificates {
		result, found := r.proofFor(c, rejected, now)
		if !found {
			return Result{}, false
		}
		if n == 0 {
			proof = result
		}
		proof = LessSafe(proof, result)
	}
	return proof, true
}

// isRepeated reports whether a rejection still counts, because the probe keeps repeating it.
func isRepeated(s lifecycle.ProbedSample, now lifecycle.Instant) bool {
	return s.MissingSince == 0 || now < s.MissingSince
}

// lastExpiry returns 0 if there is no certificate, or an expiry is unknown.
func lastExpiry(certificates []Certificate) (last lifecycle.Instant) {
	for _, c := range certificates {
		if c.NotAfter == 0 {
			return 0
		}
		last = max(last, c.NotAfter)
	}
	return last
}

// proofFor is proofOf for one certificate, or for the key pair if its Index is 0. Once a status cache has
// been ruled out, the rejection of any later revocation on the list repeats the test.
func (r *Revocation) proofFor(c Certificate, rejected []lifecycle.ProbedSample, now lifecycle.Instant) (proof Result, found bool) {
	revoked := lifecycle.ProbedSample{KID: r.KID, Index: c.Index, Serial: c.Serial}
	var tested, repeated bool
	var testedAt, missingSince lifecycle.Instant
	for _, s := range rejected {
		if !Covers(s, revoked) || !r.Stands(s) {
			continue
		}
		found = true
		repeated = repeated || isRepeated(s, now)
		missingSince = max(missingSince, s.MissingSince)
		if r.Purpose != lifecycle.ForCertificate || coversDespiteCache(s, revoked) {
			tested = true
			testedAt = max(testedAt, s.At)
		}
	}
	hasExpired := c.NotAfter != 0 && now > c.NotAfter
	switch {
	case !found:
	case !tested:
		proof = loaded("it rejected another revoked certificate, but was never seen to accept that one first, " +
			"so it may have cached this one as valid")
		proof.NeverAccepted = true
	case repeated || hasExpired:
		proof = Result{State: lifecycle.VerifierTested, TestedAt: testedAt}
	default:
		proof = loaded("since " + missingSince.String() + ", its probe has been unable to repeat the test")
		proof.Unrepeated = true
	}
	return proof, found
}
