package health

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A move, a renewal or a new parent key replaces a CA's certificate. Servers keep sending the chain
// that came with their own certificate, so that original chain can fail while the current one works,
// and the other way round.

// followsCurrentChain reports whether the cluster itself serves cert, always with the current chain.
func followsCurrentChain(cert *lifecycle.Certificate) bool {
	if cert.Instance != "" || cert.NodeTLS() {
		return true
	}
	return cert.Profile == lifecycle.ProfileCA || cert.Profile == lifecycle.ProfileOCSP
}

// originalDeadline returns the Deadline of cert if the current chain does not share it.
func (v *Validity) originalDeadline(cert *lifecycle.Certificate) *Deadline {
	if d := v.Deadline(cert); d != nil && d.Original {
		return d
	}
	return nil
}

// DeliveredChain returns the links of the chain that ca delivered with cert. If cert is nil, it returns
// those of every chain that ca may have delivered.
func (v *Validity) DeliveredChain(ca *lifecycle.CACert, cert *lifecycle.Certificate) []state.CALink {
	return state.LinksAbove(ca, func(ca *lifecycle.CACert) []state.CALink {
		switch {
		case cert == nil:
			return slices.DeleteFunc(slices.Clone(v.allLinks(ca)), func(l state.CALink) bool { return l.Kind != state.LinkCurrent && l.Kind != state.LinkFormer })
		case followsCurrentChain(cert):
			return v.currentLink(ca)
		}
		return v.deliveredLinks(ca, cert)
	})
}

// deliveredDeadline returns when the chain fails that ca delivered with cert, or nil.
func (v *Validity) deliveredDeadline(ca *lifecycle.CACert, cert *lifecycle.Certificate) *Deadline {
	d, current := v.deadlineOf(v.DeliveredChain(ca, cert), cert), v.ChainDeadline(ca.KID)
	if d == nil || (current != nil && *d == *current) {
		return d
	}
	original := *d
	original.Original = true
	return &original
}

// deliveredLinks returns the link that was current for ca when cert was issued. If that is uncertain,
// it returns every candidate, newest first.
func (v *Validity) deliveredLinks(ca *lifecycle.CACert, cert *lifecycle.Certificate) (candidates []state.CALink) {
	if ca.IsRoot() || v.cluster.appliedBefore(ca.Binding(), cert) {
		return v.currentLink(ca)
	}
	links := v.allLinks(ca)
	for _, link := range slices.Backward(links) {
		switch own := link.Own(); {
		case link.Kind == state.LinkUnused:
		case link.Binding.At == 0:
			if own.NotBefore <= cert.IssuedAt && cert.IssuedAt <= own.NotAfter {
				candidates = append(candidates, link)
			}
		case v.cluster.appliedBefore(link.Binding, cert):
			return append(candidates, link)
		case link.Binding.Precedes(cert):
			candidates = append(candidates, link)
		}
	}
	if len(candidates) == 0 { // cert is from before the import of its CA
		return links[:1]
	}
	return candidates
}

// deliveredCrossLink returns the cross-certificate that was certainly delivered with cert, or that of
// the current chain if cert is nil.
func (v *Validity) deliveredCrossLink(root *lifecycle.CACert, cert *lifecycle.Certificate) (state.CALink, bool) {
	newest, _ := v.cluster.View.CrossLink(root) // earlier ones were revoked or have expired
	for _, link := range v.allLinks(root) {
		if newest.CA == nil || link.Own().ID != newest.Own().ID {
			continue
		}
		if cert == nil {
			return link, true
		}
		record := link.Own().Record
		if record == nil {
			break
		}
		since := link.Binding
		if record.WasHeld { // chains omitted it until its release
			since = lifecycle.CABinding{At: v.cluster.entryTime(record.Rev), Index: record.Rev}
		}
		return link, v.cluster.appliedBefore(since, cert)
	}
	return state.CALink{}, false
}

// formerDeadlines returns the deadlines that only replaced chains of ca have. Each of those chains
// was the current one just before some link above ca was bound.
func (v *Validity) formerDeadlines(ca *lifecycle.CACert) (all []*Deadline) {
	if v.cluster.View.Issuer(ca.Issuer) == nil { // an SSH CA
		return nil
	}
	own := v.allLinks(ca)
	oldest := slices.IndexFunc(own, func(l state.CALink) bool { return v.cluster.Now <= l.Own().NotAfter })
	if oldest < 0 {
		return nil
	}
	for _, link := range state.LinksAbove(ca, v.allLinks) {
		last := &lifecycle.Certificate{IssuedAt: link.Binding.At, Index: link.Binding.Index - 1}
		if link.Binding.At == 0 || (!ca.IsRoot() && !own[oldest].Binding.Precedes(last)) {
			continue
		}
		if d := v.deliveredDeadline(ca, last); d != nil && d.Original {
			all = append(all, d)
		}
	}
	return all
}

// originalChainProblems reports unrenewed certificates of ca whose original chain fails.
func (v *Validity) originalChainProblems(ca *lifecycle.CACert, dependents *Dependents) []Problem {
	c := v.cluster
	if c.Now > c.View.CertTally(ca.KID).LastNotAfter {
		return nil
	}
	deadlines := v.formerDeadlines(ca)
	if len(deadlines) == 0 {
		return nil
	}
	// New certificates get the current chain, so issuing does not restart the search.
	var inputs []lifecycle.Instant
	for _, link := range Chain(c.View, ca) {
		inputs = append(inputs, link.BoundAt)
	}
	for _, d := range deadlines {
		inputs = append(inputs, d.At)
	}
	cert, complete := dependents.findFirstToFail(v, ca, deadlines, fmt.Sprint(inputs))
	if complete {
		return v.unstoredChainProblems(ca, deadlines)
	}
	p := Problem{Code: Unverifiable, Key: ca.Issuer, Hint: renewHint}
	if cert == nil {
		p.Message = fmt.Sprintf("still searching for certificates of %s that were issued with a chain that fails: %s", caName(ca), deadlines[0])
		return []Problem{p}
	}
	d := v.originalDeadline(cert)
	p.Deadline = d.At
	p.Message = fmt.Sprintf("certificates of %s stop verifying %s: %s", caName(ca), c.countdown(d.At), d)
	switch {
	case d.At <= c.Now:
		p = unverifiable(ca, d, renewHint)
	case d.Cause == CAKeyLost:
		p.Code, p.Critical = ReissueDeadline, d.At < c.Now.Add(lifecycle.Day)
	default:
		p.Code = CRLExpiring
	}
	return []Problem{p}
}

// findFirstToFail is findUnrenewed for the certificates whose original chain fails. It searches for the
// earliest deadline first, so that a certificate that still verifies does not hide one that has failed.
func (d *Dependents) findFirstToFail(v *Validity, ca *lifecycle.CACert, deadlines []*Deadline, inputs string) (found *lifecycle.Certificate, complete bool) {
	var limits []lifecycle.Instant
	for _, deadline := range deadlines {
		limits = append(limits, deadline.At)
	}
	slices.Sort(limits)
	limits = slices.Compact(limits)
	limits[len(limits)-1] = math.MaxInt64
	d.evictOtherDeadlines(ca.KID, limits)
	for _, until := range limits {
		found, complete = d.findUnrenewed(v, searchID{kid: ca.KID, filter: originalChainFails, until: until}, inputs, state.MaxCertPage)
		if found != nil {
			break
		}
	}
	return found, complete
}

// evictOtherDeadlines deletes the searches for deadlines that a CA no longer has.
func (d *Dependents) evictOtherDeadlines(kid string, current []lifecycle.Instant) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.searches, func(id searchID, _ search) bool {
		return id.kid == kid && id.filter == originalChainFails && !slices.Contains(current, id.until)
	})
}
