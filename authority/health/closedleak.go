package health

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// leakHoldouts returns the consumers that may still trust a key's compromised key pairs. closed has those
// that an older release did not count, and that were not seen to trust them: an upgrade must not reopen
// an incident.
func (c Cluster) leakHoldouts(key lifecycle.KeyID) (open, closed []state.ConsumerStatus) {
	leak := c.Leaked(key)
	all := c.View.Holdouts(leak, c.Now)
	if len(all) == 0 || !c.leaksPredateFormat8(key) {
		return all, nil
	}
	trusts, checked := map[string]bool{}, map[string]bool{}
	for _, m := range c.View.Verifiers(leak, c.Now) {
		if m.State == lifecycle.VerifierTrusts || (m.State == lifecycle.VerifierSilent && c.lastSeenTrusting(m, leak)) {
			name := m.Consumer.Name
			trusts[name] = true
			checked[name] = checked[name] || c.reportCovers(m, leak)
		}
	}
	predatesFormat7 := c.leaksPredateFormat7(key)
	for _, h := range all {
		onlySilent := predatesFormat7 && !trusts[h.Consumer.Name] && c.closedInFormat6(key, h.Consumer)
		onlyUnchecked := !checked[h.Consumer.Name] && !c.View.ConcernedInFormat7(h.Consumer, key)
		if onlySilent || onlyUnchecked {
			closed = append(closed, h)
		} else {
			open = append(open, h)
		}
	}
	return open, closed
}

// LeakVerifiers returns the machines that a key's compromised key pairs concern, except those of consumers
// for which the leak is only a notice.
func (c Cluster) LeakVerifiers(key lifecycle.KeyID) []state.Verifier {
	_, closed := c.leakHoldouts(key)
	return slices.DeleteFunc(c.View.Verifiers(c.Leaked(key), c.Now), func(m state.Verifier) bool {
		return slices.ContainsFunc(closed, func(h state.ConsumerStatus) bool { return h.Consumer.Name == m.Consumer.Name })
	})
}

func (c Cluster) leaksPredateFormat8(key lifecycle.KeyID) bool {
	cluster := c.View.Cluster()
	return !slices.ContainsFunc(c.View.KeyRevocations(key), func(r state.KeyRevocation) bool {
		return r.Record.Reason.IsCompromise() && r.At > cluster.Format8At
	})
}

// reportCovers reports whether a machine's last report is evidence about a leaked former signer of its CA.
// Leaders of format 7 omitted such a signer from RejectedCAs, even if the machine rejected it.
func (c Cluster) reportCovers(m state.Verifier, leak state.Revoked) bool {
	report := c.View.Confirmation(m.Consumer.Name, m.Key, m.Instance).Reported()
	hasCRL := slices.ContainsFunc(leak.KIDs, func(kid string) bool { return report.List(kid) != nil })
	acceptedSample := report.Probe != nil && len(report.Probe.Accepted) > 0
	return report.CoversSiblings || hasCRL || acceptedSample
}

func (c Cluster) leaksPredateFormat7(key lifecycle.KeyID) bool {
	cluster := c.View.Cluster()
	return !slices.ContainsFunc(c.View.KeyRevocations(key), func(r state.KeyRevocation) bool {
		return r.Record.Reason.IsCompromise() && r.Record.Index >= cluster.Format7Index
	})
}

// lastSeenTrusting reports whether a silent machine's last report is evidence that no older release has
// dismissed. The expiry of such a report must not close the incident.
func (c Cluster) lastSeenTrusting(m state.Verifier, leak state.Revoked) bool {
	row := c.View.Confirmation(m.Consumer.Name, m.Key, m.Instance)
	if row == nil {
		return false
	}
	report := row.Reported()
	if report.Probe != nil && len(report.Probe.Accepted) > 0 {
		return true
	}
	if report.Files == lifecycle.CRLFiles && !row.Standing(c.Now) {
		return true // it would be loaded if its CRLs had rejected the CA
	}
	raisedAt := c.View.Cluster().Format8At
	outlastedRaise := raisedAt != 0 && row.ExpiresAt > raisedAt
	return outlastedRaise && hasAnyKID(row, leak.KIDs)
}

func hasAnyKID(row *lifecycle.Confirmation, kids []string) bool {
	return slices.ContainsFunc(kids, func(kid string) bool { return slices.Contains(row.KIDs, kid) })
}

// closedInFormat6 reports whether releases up to format 6 considered a consumer done with a key's leaks.
// They ignored expired reports, and the consumers of related keys.
func (c Cluster) closedInFormat6(key lifecycle.KeyID, con *lifecycle.Consumer) bool {
	if !con.Lists(key) {
		return true
	}
	rows := c.View.ConfirmationsOf(con.Name, key)
	if len(rows) == 0 {
		return !slices.ContainsFunc(c.View.KeyRevocations(key), func(r state.KeyRevocation) bool {
			return r.Record.Reason.IsCompromise() && r.At >= con.Created.At
		})
	}
	leaked, dropped := c.Leaked(key).KIDs, 0
	for _, row := range rows {
		if !row.Standing(c.Now) {
			continue
		}
		if hasAnyKID(row, leaked) {
			return false
		}
		if row.Reported().Files != lifecycle.NoFiles {
			dropped++
		}
	}
	return dropped >= con.Expect
}
