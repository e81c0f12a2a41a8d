package health

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// namedPerList is how many of a list's newest compromises, and how many of its newest entries, StillTrusted checks.
const namedPerList = 3

// A TrustedRevocation is a revoked key or certificate that a machine still accepts.
type TrustedRevocation struct {
	Key    lifecycle.KeyID     // the revoked key, or the CA of the certificate
	Serial lifecycle.RawSerial // "" for a key
}

// StillTrusted returns the revoked keys that a consumer's machines accept, and the most recently revoked
// certificates of each CA that they accept, with compromised ones first. It omits hidden keys and their
// certificates. Consumer must have been called for con.
func (a *Acceptance) StillTrusted(con *lifecycle.Consumer) []TrustedRevocation {
	var out []TrustedRevocation
	for _, found := range a.trusted[con.Name] {
		if con.Lists(found.reportedFor) && !a.isHidden(found.reportedFor) && !slices.Contains(out, found.TrustedRevocation) {
			out = append(out, found.TrustedRevocation)
		}
	}
	return out
}

// A reportedTrust is a TrustedRevocation, with the consumer's key for which a machine has reported it.
type reportedTrust struct {
	TrustedRevocation
	reportedFor lifecycle.KeyID
}

// noteTrusted records what the given machines still accept. It ignores those in other states.
func (a *Acceptance) noteTrusted(revoked TrustedRevocation, machines []state.Verifier) {
	if a.isHidden(revoked.Key) {
		return
	}
	for _, m := range machines {
		name, found := m.Consumer.Name, reportedTrust{revoked, m.Key}
		if m.State == lifecycle.VerifierTrusts && !slices.Contains(a.trusted[name], found) {
			a.trusted[name] = append(a.trusted[name], found)
		}
	}
}

// noteTrustedCertificates calls noteTrusted for the newest entries of the revocation list of a CA's key pair.
func (a *Acceptance) noteTrustedCertificates(ca lifecycle.KeyID, kid string) {
	list, err := a.cluster.Lists.read(a.cluster, kid, nil)
	if err != nil {
		return // newestOnList reports the error
	}
	var compromised, newest []listedCertificate
	seen := map[lifecycle.RawSerial]bool{}
	for _, e := range slices.Concat(list.recent, list.entries) {
		if e.serial == "" || seen[e.serial] || a.cluster.Now > e.until {
			continue
		}
		seen[e.serial] = true
		if e.compromise && len(compromised) < namedPerList {
			compromised = append(compromised, e)
		} else if len(newest) < namedPerList {
			newest = append(newest, e)
		}
	}
	for _, e := range slices.Concat(compromised, newest) {
		r := listRevocation(ca, kid, e.index, e.at)
		r.Certificates = []state.RevokedCertificate{revokedCertificate(kid, e.serial, e.index, e.until)}
		a.noteTrusted(TrustedRevocation{Key: ca, Serial: e.serial}, a.cluster.View.ActiveVerifiers(r, a.cluster.Now))
	}
}

// HasRevocations reports whether a key has a revoked version, or a revoked certificate that has not expired.
func (a *Acceptance) HasRevocations(key lifecycle.KeyID) bool {
	return len(a.cluster.View.KeyRevocations(key)) > 0 || len(a.certificateRevocations(key)) > 0
}
