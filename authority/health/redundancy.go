package health

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Redundancy is how many more nodes can fail, whichever they are, before the cluster stops
// accepting changes or no node can sign with a key or CA in use.
type Redundancy struct {
	CanLose int
	Why     string // names the keys that set the limit; "" if the voters alone do
}

// placements groups keys and CAs by the names of their running holders.
type placements map[string]*placement

type placement struct {
	holders Holders
	keys    []placedKey
}

type placedKey struct {
	key  lifecycle.KeyID
	name string
}

// add ignores a key whose holders are gone for good, because no further failure affects it.
func (ps placements) add(key lifecycle.KeyID, name string, holders Holders) {
	if holders = holders.Remaining(); len(holders) == 0 {
		return
	}
	holders = slices.DeleteFunc(holders, func(h Holder) bool { return h.State != Running })
	nodes := nodeNames(holders)
	if ps[nodes] == nil {
		ps[nodes] = &placement{holders: holders}
	}
	if p := ps[nodes]; len(p.keys) < maxKeyFindings {
		p.keys = append(p.keys, placedKey{key, name})
	}
}

func nodeNames(holders Holders) string {
	names := make([]string, len(holders))
	for i, h := range holders {
		names[i] = h.Node.Name
	}
	return strings.Join(names, " and ")
}

// Redundancy counts voters and the holders of all keys, but names only Readable keys.
func (s Status) Redundancy() Redundancy {
	fewest, scarce := math.MaxInt, map[string][]placedKey{}
	for _, p := range s.signerPlacements() {
		if len(p.holders) < fewest {
			fewest = len(p.holders)
			clear(scarce)
		}
		if nodes := nodeNames(p.holders); len(p.holders) == fewest {
			scarce[nodes] = append(scarce[nodes], p.keys...)
		}
	}
	votes := s.Quorum().CanLose
	if fewest-1 >= max(votes, 1) {
		return Redundancy{CanLose: votes}
	}
	return Redundancy{CanLose: max(fewest-1, 0), Why: s.describeScarce(fewest, scarce)}
}

// signerPlacements returns the keys and CAs in use, grouped by the holders that can sign with them now.
func (s Status) signerPlacements() (all []placement) {
	for _, ps := range []placements{s.Keys.placements, s.caPlacements()} {
		for _, p := range ps {
			all = append(all, placement{slices.DeleteFunc(slices.Clone(p.holders), s.refusesToSign), p.keys})
		}
	}
	return all
}

// onlyCopiesIn names the keys and CAs that the loss of a region may leave without a signer, or
// returns "". A holder without a region may be in that region.
func (s Status) onlyCopiesIn(region string, among []placement) string {
	elsewhere := func(h Holder) bool { return !mayBeIn(h.Node.Region, region) }
	var names []string
	found := false
	for _, p := range among {
		if len(p.holders) == 0 || slices.ContainsFunc(p.holders, elsewhere) {
			continue
		}
		found = true
		for _, k := range p.keys {
			if s.mayName(k.key) {
				names = append(names, k.name)
			}
		}
	}
	if found && len(names) == 0 {
		return unreadableKey
	}
	return shortList(names)
}

const unreadableKey = "a key that you may not read"

// caPlacements has the CAs that the scan of active versions misses: an earlier version still signs
// CRLs, and so does each node's own CA of a distributed issuer.
func (s Status) caPlacements() placements {
	ps := placements{}
	for _, ca := range s.View.CACerts("") {
		k := s.View.Key(ca.Issuer)
		if ca.Version == k.Active && (ca.Shared() || k.Custody == lifecycle.Singleton) {
			continue
		}
		if holders := s.CAHolders(ca); len(holders.Remaining()) > 0 && s.Dependents.InUse(s.Cluster, ca) {
			ps.add(ca.Issuer, "CA "+caName(ca), holders)
		}
	}
	return ps
}

// refusesToSign reports whether a running holder signs nothing, for example because its disk is full.
func (s Status) refusesToSign(h Holder) bool {
	report, heard := s.Known.Nodes[h.Node.ID]
	return heard && (!report.Signs() || report.Storage.AuditError != "")
}

// describeScarce names the nodes whose loss would affect the most keys. scarce lists keys by the
// names of their signers, of which each has the same number.
func (s Status) describeScarce(signers int, scarce map[string][]placedKey) string {
	all := slices.Sorted(maps.Keys(scarce))
	names, worst := map[string][]string{}, all[0]
	for _, nodes := range all {
		for _, k := range scarce[nodes] {
			if s.mayName(k.key) {
				names[nodes] = append(names[nodes], k.name)
			}
		}
		if len(names[nodes]) > len(names[worst]) {
			worst = nodes
		}
	}
	what := shortList(names[worst])
	if what == "" {
		what = unreadableKey
	}
	var why string
	switch signers {
	case 0:
		why = "no node can sign with " + what
	case 1:
		why = fmt.Sprintf("%s has the only live copy of %s", worst, what)
	default:
		why = fmt.Sprintf("%s have the only live copies of %s", worst, what)
	}
	if len(names) > 1 {
		why += "; other keys depend on other nodes"
	}
	return why
}
