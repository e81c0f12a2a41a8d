package health

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// UnstoredWarning qualifies a list or count of certificates while unstored ones may be valid.
func UnstoredWarning(until lifecycle.Instant) string {
	return fmt.Sprintf("certificates from profiles with store = false are not included, and may be valid until %s: find them with chancery audit list", until)
}

// maxSignerLag returns how far, by its own clock, a node that still signs can be behind the log.
func (c Cluster) maxSignerLag() lifecycle.Milliseconds {
	lease, _ := c.View.Cluster().LongestTerms()
	return lease + lifecycle.Milliseconds(ledger.MaxClockOffset.Milliseconds())
}

// unappliedBindings returns the times of the CA certificates in the chain of an unstored certificate
// that were bound so shortly before its issuance that its node may not have applied them.
func (v *Validity) unappliedBindings(cert *lifecycle.Certificate) (times []lifecycle.Instant) {
	if cert.Index != 0 {
		return nil // the node applied its record
	}
	c := v.cluster
	for _, link := range Chain(c.View, c.View.CACertByKID(cert.IssuerKID)) {
		for _, b := range link.Bindings() {
			if b.At <= cert.IssuedAt && cert.IssuedAt <= b.At.Add(c.maxSignerLag()) {
				times = append(times, b.At)
			}
		}
	}
	return times
}

// unstoredChainProblems reports that unstored certificates of ca may have been delivered with a
// former chain that fails before they expire.
func (v *Validity) unstoredChainProblems(ca *lifecycle.CACert, deadlines []*Deadline) []Problem {
	c := v.cluster
	tally := c.View.CertTally(ca.KID)
	var replaced lifecycle.Instant
	for _, link := range Chain(c.View, ca) {
		replaced = max(replaced, link.BoundAt.Add(c.maxSignerLag()))
	}
	until := min(tally.UnstoredUntil, replaced.Add(tally.UnstoredValidity))
	i := slices.IndexFunc(deadlines, func(d *Deadline) bool { return d.At < until })
	if c.Now > until || i < 0 {
		return nil
	}
	return []Problem{{Code: Unverifiable, Key: ca.Issuer, Hint: "reissue the certificates from before " + replaced.String(),
		Message: fmt.Sprintf("unstored certificates of %s may be in use until %s with a chain that fails: %s", caName(ca), until, deadlines[i])}}
}
