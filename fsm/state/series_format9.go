package state

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Renewals from before format 10 are not in TableCertSeries, and a certificate links only to its last
// renewal. The others are found through the index of names, until they have been archived. Indexing them
// when the format is raised would stop a cluster with many certificates for too long.

// unindexedRenewals are the renewals with one name that are not in TableCertSeries.
type unindexedRenewals struct {
	byPredecessor map[lifecycle.Serial][]lifecycle.Serial

	// byFirstKey has those whose predecessor is archived. The first key is the only remaining record of
	// where a renewal with a key alone came from.
	byFirstKey map[lifecycle.Source][]lifecycle.Serial
}

// unindexedSuccessors returns the unindexed renewals of a member of the series of c, which may be archived.
func (r *seriesReader) unindexedSuccessors(c *lifecycle.Certificate, member lifecycle.Serial) []lifecycle.Serial {
	if renewals := r.unindexedWithNameOf(c); renewals != nil {
		return renewals.byPredecessor[member]
	}
	return nil
}

// unindexedFromKey returns the requester's renewals that may descend from the key of c through archived
// certificates: those whose first key is that key, or the first key of c. They need not belong to its
// series, because a key can be certified more than once, so only a compromise covers them.
func (r *seriesReader) unindexedFromKey(c *lifecycle.Certificate) (found []*lifecycle.Certificate) {
	renewals := r.unindexedWithNameOf(c)
	if renewals == nil {
		return nil
	}
	own := lifecycle.FirstKeySource(c.SPKIHash)
	for _, first := range slices.Compact([]lifecycle.Source{own, firstKey(c)}) {
		for _, serial := range renewals.byFirstKey[first] {
			other := r.x.certificate(serial)
			mayDescend := first == own || other.Issuer == c.Issuer // a renewal keeps its issuer
			if mayDescend && other.Requester == c.Requester {
				found = append(found, other)
			}
		}
	}
	return found
}

// unindexedWithNameOf returns nil in a cluster that has always indexed its renewals.
func (r *seriesReader) unindexedWithNameOf(c *lifecycle.Certificate) *unindexedRenewals {
	cluster := r.x.Cluster()
	raised := cluster.Format >= command.Format10
	if raised && cluster.Format10At == 0 {
		return nil
	}
	index, prefix := TableCertRequesters, c.Requester+"\x00"
	if names := c.Names(); len(names) > 0 {
		index, prefix = TableCertNames, names[0]+"\x00"
	}
	cacheKey := string(index) + "\x00" + prefix
	if renewals := r.unindexed[cacheKey]; renewals != nil {
		return renewals
	}
	var serials []lifecycle.Serial
	r.x.cold.Ascend(index, prefix, func(key string, _ []byte) bool {
		serial := serialAt(key)
		if !strings.HasPrefix(key, prefix) || (raised && serial.At() > cluster.Format10At.Add(maxSerialSkew)) {
			return false
		}
		serials = append(serials, serial)
		return true
	})
	if r.unindexed == nil {
		r.unindexed = map[string]*unindexedRenewals{}
	}
	r.unindexed[cacheKey] = r.x.unindexedAmong(serials)
	return r.unindexed[cacheKey]
}

func (x *tx) unindexedAmong(serials []lifecycle.Serial) *unindexedRenewals {
	renewals := &unindexedRenewals{byPredecessor: map[lifecycle.Serial][]lifecycle.Serial{}, byFirstKey: map[lifecycle.Source][]lifecycle.Serial{}}
	for _, serial := range serials {
		c := x.certificate(serial)
		if c == nil || c.Replaces == nil {
			continue
		}
		if c.Series == nil {
			renewals.byPredecessor[*c.Replaces] = append(renewals.byPredecessor[*c.Replaces], serial)
		}
		first := firstKey(c)
		changedKey := slices.Contains(c.Sources, first)
		if changedKey && x.coldGet(TableCertificates, serialKey(*c.Replaces)) == nil {
			renewals.byFirstKey[first] = append(renewals.byFirstKey[first], serial)
		}
	}
	return renewals
}
