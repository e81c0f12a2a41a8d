package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/internal/verifier"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ProbeRound is what one run of a verifier probe has observed.
type ProbeRound = verifier.Round

// MergeProbe returns the record of a machine after a round. round, previous and the result may be nil.
func (v *View) MergeProbe(previous *lifecycle.ProbeResult, round *ProbeRound, now lifecycle.Instant) *lifecycle.ProbeResult {
	var standing lifecycle.ProbeResult
	if previous != nil {
		standing = v.standingResult(*previous)
	}
	result := verifier.Merge(standing, round, now)
	if result == nil || v.Cluster().Format >= command.Format8 {
		return result
	}
	return &lifecycle.ProbeResult{Inconclusive: result.Inconclusive, Accepted: format7Samples(result.Accepted), Rejected: format7Samples(result.Rejected)}
}

// standingResult returns a record without the revocations and withdrawals that are no longer in force.
func (v *View) standingResult(p lifecycle.ProbeResult) lifecycle.ProbeResult {
	p.Accepted = slices.DeleteFunc(slices.Clone(p.Accepted), func(s lifecycle.ProbedSample) bool {
		released, err := v.isReleased(s)
		return err == nil && released
	})
	p.Rejected = slices.DeleteFunc(slices.Clone(p.Rejected), func(s lifecycle.ProbedSample) bool { return !v.RejectionStands(s) })
	p.Withdrawn = slices.DeleteFunc(slices.Clone(p.Withdrawn), func(kid string) bool { return !v.IsWithdrawn(kid) })
	p.RefusedKeys = slices.DeleteFunc(slices.Clone(p.RefusedKeys), func(kid string) bool { return !v.IsProvableKID(kid) })
	return p
}

// IsProvableKID reports whether a key pair signs now, or will after a rotation.
func (v *View) IsProvableKID(kid string) bool {
	return slices.ContainsFunc(v.InstancesByKID(kid), v.Provable)
}

func format7Samples(samples []lifecycle.ProbedSample) (out []lifecycle.ProbedSample) {
	for _, s := range samples {
		s.Serial, s.At = "", 0
		if !slices.Contains(out, s) {
			out = append(out, s)
		}
	}
	return out
}

// IsWithdrawn reports whether a key pair has left the trust set without a revocation.
func (v *View) IsWithdrawn(kid string) bool {
	ver := v.VersionByKID(kid)
	return ver != nil && ver.PublishedAt != 0 && !ver.InTrustSet() && v.kidRevokedAt(kid) == 0
}

// kidRevokedAt returns when a key pair or its CA certificate was revoked or put on hold, or 0.
func (r rows) kidRevokedAt(kid string) lifecycle.Instant {
	if ca := r.caCertByKID(kid); ca != nil {
		if at := r.CADistrustedAt(ca); at != 0 {
			return at
		}
		if revocation := r.CurrentLink(ca).Revocation(); revocation != nil {
			return revocation.At
		}
		return 0
	}
	if revocation := r.SSHCARevocation(kid); revocation != nil { // it works for keys of any purpose
		return revocation.At
	}
	return 0
}

// isReleased reports whether a sample is of a hold that has been released.
func (v *View) isReleased(s lifecycle.ProbedSample) (bool, error) {
	if s.Index == 0 {
		return v.kidRevokedAt(s.KID) == 0, nil
	}
	if s.Serial == "" { // recorded in format 7
		return false, nil
	}
	serial, err := lifecycle.ParseSerial(s.Serial)
	if err != nil {
		return false, err
	}
	cert, err := v.Certificate(serial)
	if cert == nil {
		return false, err
	}
	return cert.Revocation == nil || cert.Revocation.ListedIndex() != s.Index, nil
}

// RejectionStands reports whether the revocation for which a service rejected a sample is still in force.
func (v *View) RejectionStands(s lifecycle.ProbedSample) bool {
	if s.Index == 0 {
		return v.keyRejectionStands(s)
	}
	released, err := v.isReleased(s)
	return err == nil && !released
}

// keyRejectionStands compares the times, because a key can be revoked after the release of a hold.
func (r rows) keyRejectionStands(s lifecycle.ProbedSample) bool {
	revokedAt := r.kidRevokedAt(s.KID)
	return revokedAt != 0 && (s.At == 0 || s.At >= revokedAt)
}

// IsTestedBy reports whether the rejection of a sample would test the revocation for one of its KIDs.
func (r Revoked) IsTestedBy(s lifecycle.ProbedSample, kid string) bool {
	return verifier.Covers(s, lifecycle.ProbedSample{KID: kid, Index: r.CertIndex})
}
