package state

import (
	"bytes"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A series is a certificate with all its recorded renewals. It is a tree, because a certificate can be
// renewed more than once, for example by its owner and by a thief. All members have the same issuer and
// requester, so the permission to revoke one of them covers the others.
//
// Expired members move to the archive, which Apply cannot read. Each renewal therefore records the first
// certificate of its series, and TableCertSeries finds the members that remain.
type series struct {
	members []seriesMember // each follows the one that it renews
}

type seriesMember struct {
	*lifecycle.Certificate     // as it was when the series was read
	parent                 int // the position of the member that it renews, or noParent

	visitedFor lifecycle.Reason // the reason of the last revocation of this entry that covered it
}

// noParent marks the first certificate of a series, and a renewal of an archived one.
const noParent = -1

// joinSeries sets the fields of a new renewal that must outlast the rows of its predecessors.
func (x *tx) joinSeries(c *lifecycle.Certificate) {
	if c.Replaces == nil || x.Cluster().Format < command.Format10 {
		return
	}
	c.Series = c.Replaces
	old := x.certificate(*c.Replaces)
	if old == nil {
		return
	}
	if old.Series != nil {
		c.Series = old.Series
	}
	if c.ByReplaced {
		c.CredentialIndex = credentialIndex(old)
	}
}

// credentialIndex returns the entry in which a credential last obtained c or a predecessor, or 0.
func credentialIndex(c *lifecycle.Certificate) uint64 {
	if c.ByReplaced {
		return c.CredentialIndex
	}
	return c.Index
}

func seriesKey(c *lifecycle.Certificate) string { return serialKey(*c.Series) + serialKey(c.Serial) }

// hasRenewals reports whether the series of c may have another member.
func hasRenewals(c *lifecycle.Certificate) bool { return c.Replaces != nil || c.ReplacedBy != nil }

func sameKey(a, b *lifecycle.Certificate) bool { return bytes.Equal(a.SPKIHash, b.SPKIHash) }

// A seriesReader reads each series once, so that a request for many of its members stays linear.
type seriesReader struct {
	x         *tx
	byMember  map[lifecycle.Serial]*series
	byKey     map[string][]*lifecycle.Certificate // see renewedWithKey
	unindexed map[string]*unindexedRenewals       // by their prefix in a search index
}

// seriesOf returns the series that contains c.
func (r *seriesReader) seriesOf(c *lifecycle.Certificate) *series {
	if s := r.byMember[c.Serial]; s != nil {
		return s
	}
	if r.byMember == nil {
		r.byMember = map[lifecycle.Serial]*series{}
	}
	s := newSeries(r.readMembers(c))
	for _, m := range s.members {
		r.byMember[m.Serial] = s
	}
	return s
}

// readMembers follows all links from start.
func (r *seriesReader) readMembers(start *lifecycle.Certificate) (members []*lifecycle.Certificate) {
	seen := map[lifecycle.Serial]bool{}
	for pending := []lifecycle.Serial{start.Serial}; len(pending) > 0; pending = pending[1:] {
		serial := pending[0]
		if seen[serial] {
			continue
		}
		seen[serial] = true
		c := r.x.certificate(serial)
		if c != nil && (c.Issuer != start.Issuer || c.Requester != start.Requester) {
			continue
		}
		if c == nil || c.Series == nil { // only such a certificate can be the first of a series
			pending = append(pending, serialsWithPrefix(r.x.cold, TableCertSeries, serialKey(serial))...)
		}
		if c == nil {
			pending = append(pending, r.unindexedSuccessors(start, serial)...)
			continue
		}
		members = append(members, c)
		for _, link := range []*lifecycle.Serial{c.Replaces, c.ReplacedBy, c.Series} {
			if link != nil {
				pending = append(pending, *link)
			}
		}
		pending = append(pending, r.unindexedSuccessors(c, serial)...)
	}
	return members
}

// newSeries sorts certificates into a tree. Serial numbers do not give that order, because each has
// the time of the node that issued it.
func newSeries(certs []*lifecycle.Certificate) *series {
	slices.SortFunc(certs, func(a, b *lifecycle.Certificate) int { return bytes.Compare(a.Serial[:], b.Serial[:]) })
	bySerial := make(map[lifecycle.Serial]*lifecycle.Certificate, len(certs))
	for _, c := range certs {
		bySerial[c.Serial] = c
	}
	s := &series{members: make([]seriesMember, 0, len(certs))}
	position := make(map[lifecycle.Serial]int, len(certs))
	for _, c := range certs {
		var lineage []*lifecycle.Certificate // the certificate and its predecessors that have no position yet
		parent := noParent
		for c != nil {
			if at, placed := position[c.Serial]; placed {
				parent = at
				break
			}
			position[c.Serial] = noParent // ends a cycle, which only a faulty leader can record
			lineage = append(lineage, c)
			if c.Replaces == nil {
				break
			}
			c = bySerial[*c.Replaces]
		}
		for _, c := range slices.Backward(lineage) {
			position[c.Serial] = len(s.members)
			s.members = append(s.members, seriesMember{Certificate: c, parent: parent})
			parent = position[c.Serial]
		}
	}
	return s
}

// serialsWithPrefix returns the serial numbers under a prefix of an index, oldest first.
func serialsWithPrefix(r Reader, index Table, prefix string) (serials []lifecycle.Serial) {
	r.Ascend(index, prefix, func(key string, _ []byte) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		serials = append(serials, serialAt(key))
		return true
	})
	return serials
}

// readSeries calls fn with a reader of this state.
func (v *View) readSeries(fn func(*seriesReader)) error {
	return v.cold(func(cold Reader) error {
		x := v.tx()
		x.cold = cold
		fn(&seriesReader{x: x})
		return nil
	})
}

// SeriesOf returns the series of renewals of each certificate, including the certificate itself. It omits
// archived members, and returns nil for a certificate that has no renewal and is none. The results share
// their elements, which lack the derived fields Version and Node.
func (v *View) SeriesOf(certs []*lifecycle.Certificate) ([][]*lifecycle.Certificate, error) {
	all := make([][]*lifecycle.Certificate, len(certs))
	err := v.readSeries(func(r *seriesReader) {
		for i, c := range certs {
			if !hasRenewals(c) {
				continue
			}
			for _, m := range r.seriesOf(c).members {
				all[i] = append(all[i], m.Certificate)
			}
		}
	})
	return all, err
}
