package health

import (
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Dependents tracks whether certificates still rely on a CA that no longer issues. Each query
// reads at most one page of certificates and the next one resumes there, so its cost does not
// grow with their number. Until a search completes, the CA counts as in use.
//
// The zero value is ready, and it is safe for concurrent use.
type Dependents struct {
	mu       sync.Mutex
	searches map[searchID]search
}

type searchID struct {
	kid    string
	filter searchFilter
	until  lifecycle.Instant // with originalChainFails, the latest deadline that matches
}

// searchFilter selects certificates by their Deadline.
type searchFilter uint8

const (
	anyChain searchFilter = iota
	originalChainFails
	chainHasFailed
	outsideLimits
	unsharedChain
)

// inUse reports whether the search considers a certificate. Any certificate on hold needs its CA's CRL,
// but a failed chain matters only to one that its holder would have to renew after a release.
func (id searchID) inUse(cert *lifecycle.Certificate) bool {
	if cert.State != lifecycle.CertHeld {
		return cert.ToRenew()
	}
	released := *cert
	released.State = lifecycle.CertIssued
	return id.filter == anyChain || released.ToRenew()
}

func (id searchID) matches(v *Validity, cert *lifecycle.Certificate) bool {
	switch id.filter {
	case originalChainFails:
		d := v.originalDeadline(cert)
		return d != nil && d.At <= id.until
	case chainHasFailed:
		return v.End(cert) <= max(v.cluster.Now, v.cluster.View.Clock())
	case outsideLimits:
		return v.CheckLimits(cert, nil).Deadline != nil
	case unsharedChain:
		return v.unsharedInChain(v.cluster.View.CACertByKID(id.kid), cert) != nil
	}
	return true
}

type search struct {
	epoch    uint64
	inputs   string // the search restarts when these or the epoch change
	cursor   string
	complete bool
}

// InUse reports whether verifiers need the CRL of ca.
func (d *Dependents) InUse(c Cluster, ca *lifecycle.CACert) bool {
	if c.Now > c.View.RevocationDataUntil(ca) || !c.View.NeedsRevocationData(ca, c.Now) {
		return false
	}
	if d.usedDirectly(c, ca) {
		return true
	}
	if c.View.CertTally(ca.KID).LastNotAfter < c.Now {
		return false
	}
	return slices.ContainsFunc(c.View.CACerts(""), func(below *lifecycle.CACert) bool {
		if cross, ok := c.View.CrossLink(below); ok && cross.Signer == ca && cross.Valid(c.Now) {
			return true
		}
		return below != ca && slices.Contains(Chain(c.View, below), ca) && c.Now <= c.View.RevocationDataUntil(below) && c.DistrustedAt(below) == 0 && d.usedDirectly(c, below)
	})
}

func (d *Dependents) usedDirectly(c Cluster, ca *lifecycle.CACert) bool {
	if c.View.Issuer(ca.Issuer).IsImported(ca.Version) {
		return true // the cluster has no record of its earlier certificates
	}
	if len(c.CAHolders(ca).Remaining()) == 0 {
		return d.hasUnrenewed(newFailureValidity(c.View, c.Now), ca, anyChain)
	}
	tally := c.View.CertTally(ca.KID)
	return c.View.Key(ca.Issuer).Active == ca.Version || tally.Lasting || c.Now <= tally.LastNotAfter
}

// hasUnrenewed reports whether ca may have a valid leaf certificate without a successor.
func (d *Dependents) hasUnrenewed(v *Validity, ca *lifecycle.CACert, filter searchFilter) bool {
	c := v.cluster
	tally := c.View.CertTally(ca.KID)
	if c.Now > tally.LastNotAfter {
		return false
	}
	if tally.HasUnstored(c.Now) {
		return true
	}
	inputs := strconv.FormatUint(tally.IssuedIndex, 10)
	if filter == chainHasFailed {
		for _, deadline := range v.Deadlines(ca) {
			inputs += fmt.Sprintln(deadline.CA.KID, deadline.At, deadline.At <= c.Now)
		}
	}
	_, complete := d.findUnrenewed(v, searchID{kid: ca.KID, filter: filter}, inputs, state.DefaultCertPage)
	return !complete
}

// findUnrenewed continues a search by one page. complete means that no certificate matches. After a
// read error the search stays incomplete.
func (d *Dependents) findUnrenewed(v *Validity, id searchID, inputs string, limit int) (found *lifecycle.Certificate, complete bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	c, s := v.cluster, d.searches[id]
	if epoch := c.View.Position().Epoch; s.epoch != epoch || s.inputs != inputs {
		s = search{epoch: epoch, inputs: inputs}
	}
	if s.complete {
		return nil, true
	}
	page, err := c.View.FindCertificates(state.CertQuery{KID: id.kid, From: c.Now, To: c.View.CertTally(id.kid).LastNotAfter, Cursor: s.cursor, Limit: limit,
		States: []lifecycle.CertState{lifecycle.CertIssued, lifecycle.CertHeld}})
	if err != nil || v.Err() != nil {
		return nil, false
	}
	for _, cert := range page.Certificates {
		if !id.inUse(cert) || !id.matches(v, cert) {
			continue
		}
		if reissued, err := v.Reissued(cert); err != nil || !reissued {
			return cert, false
		}
	}
	s.cursor, s.complete = page.Next, page.Next == ""
	if d.searches == nil {
		d.searches = map[searchID]search{}
	}
	d.searches[id] = s
	return nil, s.complete
}
