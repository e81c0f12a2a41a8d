package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// UnstoredWarning qualifies a list or count of certificates while unstored ones may be valid.
func UnstoredWarning(until lifecycle.Instant) string {
	return fmt.Sprintf("certificates from profiles with store = false are not included, and may be valid until %s: find them with chancery audit list", until)
}

// appliedBy returns the time, by its own clock, after which a node cannot sign without having applied b.
func (c Cluster) appliedBy(b lifecycle.CABinding) lifecycle.Instant {
	current, _ := c.View.Cluster().LongestTerms()
	return b.At.Add(cmp.Or(b.Lease, current) + lifecycle.Milliseconds(ledger.MaxClockOffset.Milliseconds()))
}

// appliedBefore reports whether the node that issued cert had certainly applied b. For an unstored
// certificate, it need not have applied the newest entries.
func (c Cluster) appliedBefore(b lifecycle.CABinding, cert *lifecycle.Certificate) bool {
	return b.Precedes(cert) && (cert.Index != 0 || cert.IssuedAt > c.appliedBy(b))
}

// unstoredChainProblems reports that unstored certificates of ca may have been delivered with a
// former chain that fails before they expire.
func (v *Validity) unstoredChainProblems(ca *lifecycle.CACert, deadlines []*Deadline) []Problem {
	c := v.cluster
	tally := c.View.CertTally(ca.KID)
	var replaced lifecycle.Instant
	for _, link := range Chain(c.View, ca) {
		replaced = max(replaced, c.appliedBy(link.Binding()))
	}
	until := min(tally.UnstoredUntil, replaced.Add(tally.UnstoredValidity))
	i := slices.IndexFunc(deadlines, func(d *Deadline) bool { return d.At < until })
	if c.Now > until || i < 0 {
		return nil
	}
	return []Problem{{Code: Unverifiable, Key: ca.Issuer, Hint: "reissue the certificates from before " + replaced.String(),
		Message: fmt.Sprintf("unstored certificates of %s may be in use until %s with a chain that fails: %s", caName(ca), until, deadlines[i])}}
}
