package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Redundancy is how many more nodes can fail, whichever they are, before the cluster stops
// accepting changes or a key or CA in use has no running holder.
type Redundancy struct {
	CanLose int
	Why     string // names the keys that set the limit; "" if the voters alone do
}

// scarceKeys lists the keys and CAs that have the fewest running holders.
type scarceKeys struct {
	running int // 0 while the list is empty
	keys    []scarceKey
}

type scarceKey struct {
	key         lifecycle.KeyID
	name, nodes string
}

// consider ignores a key without a running holder, which is a problem of its own.
func (s *scarceKeys) consider(key lifecycle.KeyID, name string, holders Holders) {
	running := holders.Running()
	if running > 0 && (s.running == 0 || running < s.running) {
		*s = scarceKeys{running: running}
	}
	if running == 0 || running > s.running || len(s.keys) >= maxKeyFindings {
		return
	}
	var nodes []string
	for _, h := range holders {
		if h.State == Running {
			nodes = append(nodes, h.Node.Name)
		}
	}
	s.keys = append(s.keys, scarceKey{key, name, strings.Join(nodes, " and ")})
}

// Redundancy counts voters and the holders of all keys, but names only Readable keys.
func (s Status) Redundancy() Redundancy {
	scarce := scarceKeys{s.Keys.scarce.running, slices.Clone(s.Keys.scarce.keys)}
	for _, ca := range s.View.CACerts("") {
		// The scan has counted active versions. But an earlier version still signs CRLs, and so does
		// each node's own CA of a distributed issuer.
		k := s.View.Key(ca.Issuer)
		if ca.Version == k.Active && (ca.Shared() || k.Custody == lifecycle.Singleton) {
			continue
		}
		if holders := s.CAHolders(ca); holders.Running() > 0 && s.Dependents.InUse(s.Cluster, ca) {
			scarce.consider(ca.Issuer, "CA "+caName(ca), holders)
		}
	}
	votes := s.Quorum().CanLose
	if scarce.running == 0 || scarce.running-1 >= max(votes, 1) {
		return Redundancy{CanLose: votes}
	}
	return Redundancy{CanLose: scarce.running - 1, Why: s.describeScarce(scarce)}
}

// describeScarce names the nodes whose loss would affect the most keys.
func (s Status) describeScarce(scarce scarceKeys) string {
	names, worst := map[string][]string{}, scarce.keys[0].nodes
	for _, k := range scarce.keys {
		if s.mayName(k.key) {
			if names[k.nodes] = append(names[k.nodes], k.name); len(names[k.nodes]) > len(names[worst]) {
				worst = k.nodes
			}
		}
	}
	what := shortList(names[worst])
	if what == "" {
		what = "a key that you may not read"
	}
	why := fmt.Sprintf("%s have the only live copies of %s", worst, what)
	if scarce.running == 1 {
		why = fmt.Sprintf("%s has the only live copy of %s", worst, what)
	}
	if len(names) > 1 {
		why += "; other keys depend on other nodes"
	}
	return why
}
