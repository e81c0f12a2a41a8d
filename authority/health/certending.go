package health

import (
	"cmp"
	"context"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	// endingWithin is how soon a late certificate has to expire for status to report it.
	endingWithin = 3 * lifecycle.Day
	// maxEndingCompared bounds the late certificates whose names are searched in other certificates.
	maxEndingCompared = 1000
	namesShown        = 3
)

// Endings are the late certificates that status reports.
type Endings struct {
	unserved certificateNames // no other certificate has their names
	others   certificateNames // a replica has their names, their series of renewals is only derived, or their SSH CA fails
	expired  certificateNames
	doubts   []string // see RenewalList.Doubts
}

// certificateNames counts certificates, and retains the names of the first ones.
type certificateNames struct {
	count int
	first []string
	all   []Renewal // for Endings.Select
}

func (n *certificateNames) add(r Renewal) {
	n.count++
	n.all = append(n.all, r)
	if len(n.first) < namesShown {
		n.first = append(n.first, r.Name)
	}
}

func (n certificateNames) String() string {
	if n.count > len(n.first) {
		return strings.Join(n.first, ", ") + ", ..."
	}
	return strings.Join(n.first, ", ")
}

// Endings selects from Renewals for Status.Endings. It also returns how many rows it has read.
func (c Cluster) Endings(ctx context.Context) (found Endings, rows int, err error) {
	until := c.Now.Add(endingWithin)
	// The issuer's problems report a failing CA, so status need not read all of its certificates.
	late, err := c.Renewals(ctx, RenewalQuery{Until: until, OnlyLate: true, Certificates: true, maxPerFailingCA: maxEndingCompared})
	if err != nil {
		return found, late.Rows, err
	}
	found.doubts = late.Doubts
	validity, compared := c.Validity(), 0
	for _, r := range late.Items {
		cert, covered := r.Certificate, false
		if c.Now > cert.NotAfter {
			found.expired.add(r)
			continue
		}
		if !r.Imported && compared < maxEndingCompared {
			compared++
			if covered, err = validity.Reissued(cert); err != nil {
				return found, late.Rows, err
			}
		}
		switch {
		case !covered && cert.NotAfter <= until && cert.Late(c.Now):
			found.unserved.add(r)
		case covered || r.Deadline == nil || cert.SSH(): // an X.509 issuer's problems report the others
			found.others.add(r)
		}
	}
	return found, late.Rows, nil
}

// Select returns the endings of the certificates that are visible.
func (e Endings) Select(visible func(*lifecycle.Certificate) bool) Endings {
	selectFrom := func(from certificateNames) (selected certificateNames) {
		for _, r := range from.all {
			if visible(r.Certificate) {
				selected.add(r)
			}
		}
		return selected
	}
	return Endings{unserved: selectFrom(e.unserved), others: selectFrom(e.others), expired: selectFrom(e.expired), doubts: e.doubts}
}

// FirstExpiry returns when the first of the late certificates expired, or 0 if none has.
func (e Endings) FirstExpiry() (first lifecycle.Instant) {
	for _, r := range e.expired.all {
		first = min(cmp.Or(first, r.Certificate.NotAfter), r.Certificate.NotAfter)
	}
	return first
}

func (p *problems) endings() (Endings, error) {
	if p.Endings != nil {
		return p.Endings()
	}
	var found Endings
	if p.LateCertificates != nil {
		found.unserved.count, found.unserved.first = p.LateCertificates(p.Now.Add(endingWithin))
	}
	return found, nil
}

// certificates reports certificates that should have been renewed, and expire soon or have expired. A read
// error is a problem too, because it would otherwise end the alert about them.
func (p *problems) certificates() {
	found, err := p.endings()
	if err != nil {
		p.record(Problem{Code: codeRenewalsUnknown, Hint: "check this node's log and disk, or try another node",
			Message: "this node could not read the certificates, so some may be late for renewal"}, "", err.Error())
		return
	}
	if n := found.expired; n.count > 0 {
		p.add(warning, codeCertificatesExpired, "", "issue new ones, or revoke those that are no longer needed: chancery cert list --status late",
			"certificates have expired without a successor, and may still be served (%d): %s", n.count, n)
	}
	count, ends, them := found.unserved.count, "certificates end", "them"
	if count == 0 {
		return
	}
	if count == 1 {
		ends, them = "certificate ends", "it"
	}
	p.add(warning, codeCertificatesEnding, "", "chancery cert list --status late", "%d %s within three days and nobody has renewed %s: %s", count, ends, them, found.unserved)
}

func (p *problems) certificateNotices() {
	found, err := p.endings()
	if err != nil {
		return // certificates reports it
	}
	if n := found.others; n.count > 0 {
		p.add(warning, codeCertificatesLate, "", "renew or revoke them: chancery cert list --status late",
			"certificates that their holders have not renewed stop verifying within three days (%d): %s", n.count, n)
	}
	// A healthy cluster can have these doubts, and its operator cannot always remove them.
	if len(found.doubts) > 0 {
		p.add(warning, codeRenewalsUnknown, "", "chancery report renewals", "a late certificate may be hidden: %s", strings.Join(found.doubts, "; "))
	}
}
