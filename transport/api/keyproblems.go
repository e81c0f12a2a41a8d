package api

import (
	"maps"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxProblems limits the list of problems to what a person can read. The counts include the
// others.
const maxProblems = 200

// keyProblems are the problems of all keys in one state. Finding them is most of the work for
// a status.
type keyProblems struct {
	counts   wire.KeyCounts
	found    []wire.Problem // of keys: Subject is the name of the key
	outages  health.Outages
	unusable unusableKeys
}

const maxKeyProblems = 10 * maxProblems // more, because a caller may see only some of them

// keys counts the keys and reports those with problems, as far as the caller may see them.
func (p *problems) keys() {
	now := p.now()
	p.keyProblems.evictIf(func(of keyProblems) bool { return !maps.Equal(of.outages, p.outages) })
	of, _ := p.keyProblems.get(p.call, now, func() (keyProblems, int, error) { return p.ofKeys(now) }) // ofKeys returns no error
	p.status.Keys = of.counts
	p.reportUnusable(of.unusable)
	for _, n := range of.found {
		if !p.hasRoom(n, maxProblems) {
			return
		}
		if p.mayRead(lifecycle.KeyID(n.Subject)) {
			n.Link = transport.ConsoleLink(p.snap.View, "keys", n.Subject)
			p.problem(p.status, n)
		}
	}
}

// mayRead reports whether the caller may read the key.
func (p *problems) mayRead(id lifecycle.KeyID) bool {
	return access.Decide(p.me, access.KeyRead, id).Allowed
}

func (p *problems) ofKeys(now lifecycle.Instant) (of keyProblems, keys int, err error) {
	all := &problems{call: p.call, status: &wire.Status{}, known: p.known}
	counts, cluster := &all.status.Keys, p.liveHealth(p.snap.View)
	unusable, nodes := unusableKeys{}, p.snap.Nodes()
	p.snap.EachKey("", func(k *lifecycle.Key) bool {
		counts.Total++
		unusable.collect(p.snap.View, nodes, k)
		late := health.Overdue(p.snap.View, k, now)
		if late {
			counts.Overdue++
		}
		ended := k.Active == 0 && report.Ended(p.snap.Versions(k.ID))
		if k.Active == 0 && !ended {
			counts.WithoutActive++
		}
		if len(all.status.Problems) < maxKeyProblems {
			all.key(k, now, late, ended)
		}
		for _, problem := range cluster.KeyProblems(k) {
			if w := wireProblem(problem); all.hasRoom(w, maxKeyProblems) {
				all.problem(all.status, w)
			}
		}
		return true
	})
	return keyProblems{*counts, all.status.Problems, cluster.Outages, unusable}, counts.Total, nil
}
