package api

import (
	"slices"
	"strconv"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.List[wire.KeyRevocation]]("report.revocations", wire.PathRevocationReport, "Every revocation of versions or of one node's key pairs, newest first, and who still trusts them", (*call).listRevocations, with(paged, wire.QueryKey)...).scoped().forConsole())
}

// listRevocations returns all revocations, newest first. It reads them from the keys, because
// operations are forgotten after a day.
func (c *call) listRevocations() (any, error) {
	limit, err := c.limit()
	if err != nil {
		return nil, err
	}
	before, err := c.number(wire.QueryCursor, 0)
	if err != nil {
		return nil, err
	}
	only, me := lifecycle.KeyID(c.query.Get(wire.QueryKey)), c.snap.Principal(c.caller.Principal)
	found := []wire.KeyRevocation{}
	c.snap.EachKey("", func(k *lifecycle.Key) bool {
		if (only == "" || k.ID == only) && access.Decide(me, access.KeyRead, k.ID).Allowed {
			found = append(found, revocationsOf(c.snap.View, k.ID, before)...)
		}
		return true
	})
	slices.SortFunc(found, func(a, b wire.KeyRevocation) int {
		return int(int64(b.Index) - int64(a.Index)) //nolint:gosec // indexes are far below 2^63
	})
	next := wire.Text("")
	if len(found) > limit { // one entry revokes versions of only one key
		found, next = found[:limit], wire.Text(strconv.FormatUint(found[limit-1].Index, 10))
	}
	for i := range found {
		if err := c.addDetails(&found[i]); err != nil {
			return nil, err
		}
	}
	return listOf(c, found, next), nil
}

// revocationsOf returns the revocations of one key that are older than a log entry, 0 = all.
func revocationsOf(v *state.View, id lifecycle.KeyID, before uint64) (out []wire.KeyRevocation) {
	add := func(r *lifecycle.Revocation, version uint64, node string) {
		if r == nil || before != 0 && r.Index >= before {
			return
		}
		at := slices.IndexFunc(out, func(o wire.KeyRevocation) bool { return o.Index == r.Index })
		if at < 0 {
			at = len(out)
			out = append(out, wire.KeyRevocation{Key: string(id), Node: wire.Text(node), Revocation: *revocation(r)})
		}
		if string(out[at].Node) != node {
			out[at].Node = "" // several nodes means all of them
		}
		if !slices.Contains(out[at].Versions, version) {
			out[at].Versions = append(out[at].Versions, version)
		}
	}
	for _, ver := range v.Versions(id) {
		add(ver.Revocation, ver.Number, "")
		for _, i := range v.Instances(id, ver.Number) {
			add(i.Revocation, ver.Number, nodeName(v, i.Node))
		}
	}
	for i := range out {
		slices.Sort(out[i].Versions)
	}
	return out
}

// addDetails adds what the log knows about a revocation, and who still trusts the revoked keys.
func (c *call) addDetails(r *wire.KeyRevocation) error {
	id := lifecycle.KeyID(r.Key)
	kids := c.snap.PublishedKIDs(id, distrusted(c.snap.View, id, r.Versions))
	if r.Node != "" {
		kids = c.revokedInstances(string(r.Node), id, r.Versions)
	}
	r.StillTrusting = dependents(c.localHealth(c.snap.View).StillTrusting(id, kids, r.At.Instant()))
	return eachLeafOf(c.snap.View, r.Index, func(l *state.Leaf) {
		if l.Key != id {
			return
		}
		switch l.Kind {
		case state.EventKeyReplaced:
			r.NewVersion, r.RequestID = wire.Number(l.Version), wire.Text(l.RequestID)
		case state.EventKeyRevoked, state.EventInstanceCompromised, state.EventInstanceLost:
			r.RequestID = wire.Text(l.RequestID)
		}
	})
}

// revokedInstances returns the instances of a node that verifiers must not accept any more.
func (c *call) revokedInstances(node string, id lifecycle.KeyID, versions []uint64) (kids []string) {
	for _, number := range versions {
		for _, i := range c.snap.Instances(id, number) {
			if i.Condition == lifecycle.InstanceBad && i.PublishedAt != 0 && nodeName(c.snap.View, i.Node) == node {
				kids = append(kids, i.KID)
			}
		}
	}
	return kids
}
