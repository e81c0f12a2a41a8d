package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/deprecated"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// ClusterStatus is what the cluster layer knows in addition to the replicated state.
type ClusterStatus = health.ClusterStatus

// NodeHealth is what one node last reported about itself.
type NodeHealth = health.NodeHealth

// unreachable is the NodeHealth.State of a node that does not answer.
const unreachable = string(health.Unreachable)

func (c *call) showStatus() (any, error) {
	row := c.snap.Cluster()
	if row == nil {
		return nil, wire.Errorf(wire.NotInitialised, "the cluster has no genesis yet").WithHint("chancery init --config FILE")
	}
	me := c.snap.Principal(c.caller.Principal)
	mayRead := func(id lifecycle.KeyID) bool { return access.Decide(me, permission.KeyRead, id).Allowed }
	s, fences := c.statusInput(c.r.Context(), mayRead)
	known := s.Known
	out := wire.Status{Cluster: row.Name, Epoch: row.Epoch, Format: wire.FormatStatus{Current: row.Format, CanRaiseTo: max(authority.FormatKnown(c.snap.View), row.Format)},
		Leader: wire.Text(nodeName(c.snap.View, s.Leader)), Term: c.Service.Ledger().Leadership().Term, Nodes: []wire.NodeStatus{}, OpenFences: fences,
		LastSnapshotAt: wire.AsTime(known.LastSnapshotAt), AnsweredBy: c.Node,
		Position: transport.Position(c.snap.Position()), AsOf: wire.AsTime(c.snap.AsOf), Freshness: transport.FreshnessOf(c.snap),
		OpenProposals: len(slices.DeleteFunc(c.snap.Proposals(), isInSet)), SignedChanges: cmp.Or(row.Settings.SignedChanges, lifecycle.SignaturesOptional)}
	s.TokenID = c.caller.TokenID
	if c.caller.TokenID == "" && c.caller.Admission.IDP == "" && c.r.TLS != nil && len(c.r.TLS.PeerCertificates) > 0 {
		s.Certificate = c.r.TLS.PeerCertificates[0]
	}
	topology := s.Topology()
	for _, n := range s.Members() {
		h, heard := known.Nodes[n.ID]
		w := nodeStatus(n, h, heard, s.Leader)
		w.Keystore.Algorithms, w.Region, w.UnusableKeys = c.algorithms(n), n.Region, s.UnusableKeys(n.ID)
		if trip, ok := known.RoundTrips[n.ID]; ok {
			w.RoundTripMS = ms(&trip)
		}
		w.CutOff = s.CutOffFromLeader(topology, n.ID)
		if h.Network != nil {
			w.Leader, w.Links = nodeName(s.View, h.Network.Leader), nodeLinks(s, topology, n.ID)
		}
		out.Nodes = append(out.Nodes, w)
	}
	q := s.Quorum()
	out.Quorum = wire.Quorum{Voters: q.Voters, Reachable: q.Reachable, CanLose: q.CanLose}
	r := s.Redundancy()
	out.Redundancy = &wire.Redundancy{CanLose: r.CanLose, Why: r.Why}
	for _, region := range s.Regions() {
		out.Regions = append(out.Regions, wire.RegionStatus{Region: region.Name, Voters: notNil(region.Voters), Reachable: region.Counting,
			QuorumAfterLoss: string(region.QuorumAfterLoss), OnlyCopies: region.OnlyCopies})
	}
	out.Keys = wire.KeyCounts{Total: s.Keys.Total, Overdue: s.Keys.Overdue, WithoutActive: s.Keys.WithoutActive}
	if raise, err := c.Service.NextFormatRaise(c.snap.View); err != nil {
		c.Logger.Warn("cannot report the next format raise", "err", err)
	} else if raise.At != 0 || len(raise.WaitsFor) > 0 {
		out.FormatRaise = &wire.FormatRaise{At: wire.Time(raise.At), WaitsFor: raise.WaitsFor, Warning: raise.Warning}
	}
	out.Problems = visibleProblems(c.snap.View, me, s.Findings())
	for _, notice := range visibleProblems(c.snap.View, me, s.Notices()) {
		notice.Severity, notice.Group = wire.Notice, ""
		out.Notices = append(out.Notices, notice)
	}
	out.Warnings = c.roleWarnings()
	if max(len(out.Problems), len(out.Notices)) >= maxProblems {
		out.Warnings = append(out.Warnings, fmt.Sprintf("the list has reached its limit of %d problems or notices: more may appear when these are fixed", maxProblems))
	}
	return out, nil
}

// statusInput polls the nodes, and returns the input of the health rules and the open fences. The
// status route and the problem metric share it, so it must not use the HTTP request.
func (c *call) statusInput(ctx context.Context, mayRead func(lifecycle.KeyID) bool) (health.Status, []wire.OpenFence) {
	var known ClusterStatus
	if c.Cluster != nil {
		known = c.Cluster(ctx)
	}
	if c.Deprecated != nil && deprecated.Allowed(c.snap.View) {
		known.Deprecated = c.Deprecated(ctx, known)
	}
	c.outages = known.Outages(c.snap.View)
	l, bounds, fences := c.Service.Ledger(), authority.BoundsOf(c.snap.View), c.openFences(mayRead)
	s := health.Status{Cluster: c.liveHealth(c.snap.View), Known: known, Self: l.NodeID(), SelfName: c.Node, Leader: l.Leadership().Leader,
		Keys: c.scanKeys(), Dependents: &c.caDependents, Endings: sync.OnceValues(func() (health.Endings, error) { return c.endingCertificates(ctx) }), Readable: mayRead,
		FenceLimit: bounds.Fenced + bounds.Election, FenceWaitsFor: map[uint64][]string{}}
	for _, f := range fences {
		s.FenceWaitsFor[f.Index] = f.WaitsFor
	}
	return s, fences
}

func nodeStatus(n *lifecycle.Node, h NodeHealth, heard bool, leader lifecycle.NodeID) wire.NodeStatus {
	w := wire.NodeStatus{Node: n.Name, ID: string(n.ID), Status: n.Status, Roles: nodeRoleNames(n), APIAddr: n.Addrs.API, State: h.State, Version: n.Version,
		AppliedIndex: h.AppliedIndex, StalenessMS: ms(h.Staleness), ClockOffsetMS: ms(h.ClockOffset), CertExpiresAt: wire.AsTime(h.CertExpiresAt), DiskFullInMS: ms(h.DiskFullIn),
		Lease:    wire.Lease{Usable: h.Signs(), ExpiresInMS: ms(h.LeaseExpires), Why: wire.Text(h.LeaseWhy)},
		Keystore: wire.Keystore{Driver: n.Driver, OK: h.Keystore.OK, Orphans: h.Orphans, Missing: h.Missing, Why: wire.Text(h.Keystore.Why)}}
	w.BackupAt = wire.Time(h.BackupAt)
	if h.Disk.Sync > 0 && h.State != string(health.Unreachable) {
		w.Disk = &wire.Disk{SyncMS: float64(h.Disk.Sync.Microseconds()) / 1000, Slow: h.Disk.Slow, Failing: h.Disk.Failing}
	}
	if speed := h.KeyStoreSpeed; speed.Signature > 0 && h.State != unreachable {
		w.Keystore.SignMS, w.Keystore.Slow, w.Keystore.Failing = ms(&speed.Signature), speed.Slow, speed.Failing
	}
	if h.Version != "" {
		w.Version = h.Version
	}
	switch {
	case n.ID == leader:
		w.State = "leader"
	case w.State == "" && heard:
		w.State = "follower"
	case w.State == "":
		w.State = unreachable
	}
	return w
}

// nodeLinks returns the links that a node has reported, sorted by the peer's name.
func nodeLinks(s health.Status, topology health.Topology, id lifecycle.NodeID) (links []wire.Link) {
	for _, peer := range s.Members() {
		l := s.Link(id, peer.ID)
		if l.State == "" {
			continue
		}
		w := wire.Link{Peer: peer.Name, State: string(l.State), Since: wire.Time(s.Now - lifecycle.Instant(l.For.Milliseconds())),
			Flaps: l.Flaps, Broken: topology.Broken(id, peer.ID)}
		if l.State == health.LinkUp {
			w.RoundTripMS = ms(&l.RoundTrip)
		}
		links = append(links, w)
	}
	return links
}

func ms(d *time.Duration) *int64 {
	if d == nil {
		return nil
	}
	return new(d.Milliseconds())
}

// openFences lists the fences that are still open. It names only keys that the caller may read.
func (c *call) openFences(mayRead func(lifecycle.KeyID) bool) []wire.OpenFence {
	open := []wire.OpenFence{}
	for _, f := range c.snap.OpenFences() {
		w, _ := c.fenceStatus(c.snap.View, f)
		o := wire.OpenFence{Index: f.Index, Cause: f.Cause, Versions: notNil(f.Versions), Subject: wire.Text(f.Subject), OpenedAt: wire.Time(f.OpenedAt),
			By: wire.Time(w.FencedBy), WaitsFor: []string{}, Nodes: nodeOutcomes(c.snap.View, w.Ends, f.OpenedAt), RequestID: wire.Text(f.RequestID)}
		if f.Key != "" && mayRead(f.Key) {
			o.Key = wire.Text(f.Key)
		}
		for _, n := range o.Nodes {
			if n.Outcome == wire.Pending {
				o.WaitsFor = append(o.WaitsFor, n.Node)
			}
		}
		open = append(open, o)
	}
	return open
}

func (c *call) scanKeys() health.KeyScan {
	h := c.liveHealth(c.snap.View)
	c.keyProblems.evictIf(func(of health.KeyScan) bool { return !maps.Equal(of.Outages, h.Outages) })
	of, _ := c.keyProblems.get(c, h.Now, func() (health.KeyScan, int, error) { // a scan cannot fail
		scan := h.ScanKeys()
		return scan, scan.Total, nil
	})
	return of
}

func (c *call) endingCertificates(ctx context.Context) (health.Endings, error) {
	h := c.localHealth(c.snap.View)
	// The poll of the nodes may have used up the deadline, which must not count as a read error.
	found, err := c.endings.get(c, h.Now, func() (health.Endings, int, error) { return h.Endings(context.WithoutCancel(ctx)) })
	if err != nil {
		c.Logger.Warn("look for certificates that end soon", "err", err)
	}
	if !c.scrape && !c.reads().allCAs {
		found = found.Select(c.reads().certificate)
	}
	return found, err
}
