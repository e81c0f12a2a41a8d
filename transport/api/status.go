package api

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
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
	var known ClusterStatus
	if c.Cluster != nil {
		known = c.Cluster(c.r.Context())
	}
	c.outages = known.Outages(c.snap.View)
	leadership := c.Service.Ledger().Leadership()
	out := wire.Status{Cluster: row.Name, Epoch: row.Epoch, Format: wire.FormatStatus{Current: row.Format, CanRaiseTo: max(authority.FormatKnown(c.snap.View), row.Format)},
		Leader: wire.Text(nodeName(c.snap.View, leadership.Leader)), Term: leadership.Term, Nodes: []wire.NodeStatus{}, OpenFences: []wire.OpenFence{},
		LastSnapshotAt: wire.AsTime(known.LastSnapshotAt), Problems: []wire.Problem{}, AnsweredBy: c.Node,
		Position: transport.Position(c.snap.Position()), AsOf: wire.AsTime(c.snap.AsOf), Freshness: transport.FreshnessOf(c.snap)}
	p := &problems{call: c, status: &out, known: &known, me: c.snap.Principal(c.caller.Principal)}
	p.nodes(leadership.Leader)
	p.quorum(leadership.Leader)
	p.recoveryUnconfirmed()
	p.distance()
	p.auditAndBackups()
	p.openFences()
	p.approvals()
	p.status.SignedChanges = cmp.Or(p.snap.Cluster().Settings.SignedChanges, lifecycle.SignaturesOptional)
	p.webhooks()
	p.issuers()
	p.keys()
	p.certificates()
	p.profiles()
	p.identityProviders()
	p.log()
	return out, nil
}

// problems collects what needs attention, and fills in a status.
type problems struct {
	*call
	status *wire.Status
	known  *ClusterStatus
	me     *lifecycle.Principal
}

func (p *problems) add(severity, code, subject, hint, format string, args ...any) {
	p.call.problem(p.status, wire.Problem{Severity: severity, Code: code, Subject: subject, Message: fmt.Sprintf(format, args...), Hint: hint})
}

// problem adds a problem. Critical ones come first, otherwise the order stays.
func (c *call) problem(s *wire.Status, n wire.Problem) {
	if n.Link == "" {
		n.Link = c.pageOf(n.Subject)
	}
	at := len(s.Problems)
	if n.Severity == wire.Critical {
		for at > 0 && s.Problems[at-1].Severity != wire.Critical {
			at--
		}
	}
	s.Problems = append(s.Problems[:at], append([]wire.Problem{n}, s.Problems[at:]...)...)
}

// pageOf returns the console's page about a node, or the page with all problems.
func (c *call) pageOf(subject string) string {
	if subject != "" && c.snap.NodeByName(subject) != nil {
		return transport.ConsoleLink(c.snap.View, "nodes", subject)
	}
	return transport.ConsoleLink(c.snap.View, "overview")
}

func (p *problems) nodes(leader lifecycle.NodeID) {
	byName := slices.SortedFunc(slices.Values(p.snap.Nodes()), func(a, b *lifecycle.Node) int { return strings.Compare(a.Name, b.Name) })
	for _, n := range byName {
		if n.Status == lifecycle.Removed {
			continue
		}
		h, heard := p.known.Nodes[n.ID]
		w := nodeStatus(n, h, heard, leader)
		w.Keystore.Algorithms, w.Region = p.algorithms(n), n.Region
		if trip, ok := p.known.RoundTrips[n.ID]; ok {
			w.RoundTripMS = ms(&trip)
		}
		p.status.Nodes = append(p.status.Nodes, w)
		switch {
		case n.Status == lifecycle.Quarantined && n.DrainedUntil != 0:
			p.add(wire.Warning, "node_drained", n.Name, "chancery node resume "+n.Name+" lets it sign again sooner",
				"%s is drained until %s and does not sign", n.Name, n.DrainedUntil)
		case p.givenUp(n) && !(heard && h.State != unreachable):
			p.add(wire.Warning, "node_given_up", n.Name, "with its HSM: chancery node token --adopt "+n.Name+"; without: chancery node token --replace "+n.Name,
				"%s was given up when epoch %d began", n.Name, p.snap.Cluster().Epoch)
			continue
		case n.Status == lifecycle.Quarantined:
			p.add(wire.Warning, "node_quarantined", n.Name, "chancery node quarantine "+n.Name+" --release lets it sign again; chancery node remove "+n.Name+" takes it out",
				"%s is quarantined%s and does not sign", n.Name, p.quarantinedSince(n))
		}
		for _, s := range n.Seals {
			p.sealed(n, s)
		}
		if p.known.Nodes != nil {
			p.health(n, h, heard)
		}
	}
}

// givenUp reports whether a recovery went on without the node, and nobody has let it back in.
func (p *problems) givenUp(n *lifecycle.Node) bool {
	r := p.snap.Cluster().Recovery
	return r != nil && n.Status == lifecycle.Quarantined && slices.Contains(r.Gone, n.ID)
}

// recoveryUnconfirmed reports that keys wait after a recovery. That is the cause of every
// missing lease.
func (p *problems) recoveryUnconfirmed() {
	if !p.snap.AwaitsConfirmation() {
		return
	}
	r, what := p.snap.Cluster().Recovery, "nobody signs"
	if held, all := p.snap.HeldKeys(); held < all {
		what = fmt.Sprintf("%d of %d keys do not sign", held, all)
	}
	p.add(wire.Critical, "recovery_unconfirmed", "", "revoke again what is missing, then: chancery cluster confirm-recovery",
		"the cluster was recovered at %s, and %s until an admin has said whether a right was withdrawn after entry %d", r.Began.At, what, r.Base)
}

func (p *problems) quarantinedSince(n *lifecycle.Node) string {
	if f := p.snap.Fence(n.QuarantineIndex); f != nil {
		return " since " + f.OpenedAt.String()
	}
	return "" // the fence was forgotten, which happens after a day
}

// sealed reports a seal that is in force.
func (p *problems) sealed(n *lifecycle.Node, s lifecycle.Seal) {
	if s.LiftedAt != 0 {
		return
	}
	what := "nothing"
	if s.Key != "" {
		what = "nothing with " + string(s.Key)
	}
	p.add(wire.Warning, "node_sealed", n.Name, "chancery unseal "+n.Name+" --id "+s.ID+" --reason TEXT", "%s signs %s: sealed at %s by %s: %s", n.Name, what, s.At, s.By, s.Reason)
}

// sealedWhole reports whether a seal stops the node from signing with any key.
func sealedWhole(n *lifecycle.Node) bool {
	return slices.ContainsFunc(n.Seals, func(s lifecycle.Seal) bool { return s.LiftedAt == 0 && s.Key == "" })
}

func nodeStatus(n *lifecycle.Node, h NodeHealth, heard bool, leader lifecycle.NodeID) wire.NodeStatus {
	w := wire.NodeStatus{Node: n.Name, ID: string(n.ID), Status: n.Status, Roles: nodeRoleNames(n), State: h.State, Version: n.Version,
		AppliedIndex: h.AppliedIndex, StalenessMS: ms(h.Staleness), ClockOffsetMS: ms(h.ClockOffset), CertExpiresAt: wire.AsTime(h.CertExpiresAt), DiskFullInMS: ms(h.DiskFullIn),
		Lease:    wire.Lease{Usable: h.LeaseUsable, ExpiresInMS: ms(h.LeaseExpires), Why: wire.Text(h.LeaseWhy)},
		Keystore: wire.Keystore{Driver: n.Driver, OK: h.Keystore.OK, Orphans: h.Orphans, Missing: h.Missing, Why: wire.Text(h.Keystore.Why)}}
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

func ms(d *time.Duration) *int64 {
	if d == nil {
		return nil
	}
	return new(d.Milliseconds())
}

func (p *problems) health(n *lifecycle.Node, h NodeHealth, heard bool) {
	show := "chancery node show " + n.Name
	if !heard || h.State == unreachable {
		since := ", and was not heard since " + p.Node + " started"
		if !h.HeardAt.IsZero() {
			since = " since " + h.HeardAt.UTC().Format("2006-01-02T15:04:05Z")
		}
		hint := "start it, on " + n.Name + ": systemctl start chancery"
		if p.status.Leader != "" { // otherwise nobody can remove it
			hint += "; " + health.AdoptHint(n.Name) + "; if both are lost: chancery node remove " + n.Name + " --lost"
		}
		p.add(wire.Warning, "node_unreachable", n.Name, hint, "%s does not answer%s", n.Name, since)
		return
	}
	if h.DiskFull {
		p.add(wire.Critical, "disk_full", n.Name, "free some space under data_dir on "+n.Name, "the disk of %s is full: it withdraws from what it held in reserve, and does nothing else", n.Name)
	}
	p.diskFilling(n, h)
	if h.Probation != "" {
		p.add(wire.Critical, "not_voting", n.Name, "start the other nodes; it votes again once one of them has brought it up to date",
			"%s does not vote, because it may lack acknowledged changes: %s", n.Name, h.Probation)
	}
	if h.GuardTrouble != "" {
		p.add(wire.Warning, "guard_behind", n.Name, "look at the volume or token that the setting guard of "+n.Name+" names",
			"%s could not write its rollback guard, so an older copy of its data directory might not be noticed: %s", n.Name, h.GuardTrouble)
	}
	if h.BackupTrouble != "" {
		p.add(wire.Warning, "backup_failed", n.Name, "mend that, then on "+n.Name+": chancery backup now", "the backups of %s are not in order: %s", n.Name, h.BackupTrouble)
	}
	for _, name := range slices.Sorted(maps.Keys(h.UnreachableIDPs)) {
		p.add(wire.Warning, "idp_unreachable", name, "look at the way from "+n.Name+" to its address: chancery idp show "+name,
			"the keys of identity provider %s cannot be fetched, so only those that are known count: %s", name, h.UnreachableIDPs[name])
	}
	p.lease(n, h)
	if n.Signer && !h.Keystore.OK {
		p.add(wire.Critical, "keystore_failed", n.Name, "look at its log, on "+n.Name+": journalctl -u chancery; when the server is stopped: chancery keystore check", "the key store of %s does not work: %s", n.Name, h.Keystore.Why)
	}
	if h.Missing > 0 {
		p.add(wire.Critical, "instances_missing", n.Name, show, "%d key pairs that the log knows are not in the key store of %s", h.Missing, n.Name)
	}
	if h.Orphans > 0 {
		p.add(wire.Warning, "orphans", n.Name, "chancery node orphans "+n.Name, "%d key pairs in the key store of %s belong to nothing; they are not used and not removed", h.Orphans, n.Name)
	}
	if d := h.ClockOffset; d != nil && d.Abs() > ledger.MaxClockOffset {
		p.add(wire.Critical, "clock_off", n.Name, "set the clock of "+n.Name+", for example with chrony", "the clock of %s is off by %s", n.Name, d.Round(time.Millisecond))
	}
	if !h.CertExpiresAt.IsZero() && h.CertExpiresAt.Before(p.Clock().Add(48*time.Hour)) {
		p.add(wire.Warning, "certificate_expiring", n.Name, "look at its log, on "+n.Name+": journalctl -u chancery", "the node certificate of %s expires at %s and was not renewed", n.Name, wire.AsTime(h.CertExpiresAt))
	}
}

// The shipped Prometheus rules use the same thresholds.
const (
	diskWarning  = 14 * 24 * time.Hour
	diskCritical = 2 * 24 * time.Hour
)

// diskFilling reports a disk that is forecast to be full soon.
func (p *problems) diskFilling(n *lifecycle.Node, h NodeHealth) {
	if h.DiskFull || h.DiskFullIn == nil || *h.DiskFullIn >= diskWarning {
		return
	}
	severity := wire.Warning
	if *h.DiskFullIn < diskCritical {
		severity = wire.Critical
	}
	p.add(severity, "disk_filling", n.Name, "enlarge the data_dir volume of "+n.Name+", or keep less history: chancery cluster set audit_retention=DURATION",
		"at its current rate of growth, the disk of %s is full in %.1f days, and the node then stops signing", n.Name, h.DiskFullIn.Hours()/24)
}

// lease reports a node that cannot sign, unless another problem explains it: without a leader
// no node gets a lease, and a seal or a key store that fails is a problem of its own.
func (p *problems) lease(n *lifecycle.Node, h NodeHealth) {
	switch {
	case !n.Signs() || h.LeaseUsable || !h.Keystore.OK || p.status.Leader == "" || sealedWhole(n) || p.snap.AwaitsConfirmation():
	case h.CatchingUp && h.AppliedIndex < p.status.Position.Index:
		p.add(wire.Warning, "no_lease", n.Name, "wait some seconds: chancery status --watch", "%s does not sign yet: it is catching up, and has %d of %d entries",
			n.Name, h.AppliedIndex, p.status.Position.Index)
	default:
		p.add(wire.Warning, "no_lease", n.Name, "look at its log, on "+n.Name+": journalctl -u chancery; the other nodes sign", "%s cannot sign: %s", n.Name, leaseWhy(h))
	}
}

func leaseWhy(h NodeHealth) string {
	if h.LeaseWhy == "" {
		return "it holds no lease"
	}
	return "no lease (" + h.LeaseWhy + ")"
}

func (p *problems) key(k *lifecycle.Key, now lifecycle.Instant, late, ended bool) {
	name := string(k.ID)
	if late {
		hint := "chancery key rotate " + name
		if k.Newest > k.Active || k.Pause != nil {
			hint = "chancery rotation show " + name // there is no newer version to begin
		}
		p.add(wire.Warning, "rotation_overdue", name, hint, "version %d of %s is older than its policy wants", k.Active, name)
	}
	if k.Active == 0 && !ended {
		p.add(wire.Warning, "no_active_version", name, "chancery key show "+name, "%s has no active version: nothing signs", name)
	}
	if k.ConfirmBy != 0 && now > k.ConfirmBy {
		p.add(wire.Warning, "business_reason_stale", name, "chancery key confirm "+name+" --reason 'why it still exists'", "nobody confirmed since %s why %s exists", k.ConfirmBy, name)
	}
	p.leaked(k)
	p.rotation(k, now)
	p.instances(k)
	p.allWait(k)
}

// allWait reports an active version that has lost all its key pairs, while their replacements
// are still in their lead.
func (p *problems) allWait(k *lifecycle.Key) {
	var first lifecycle.Instant
	for _, i := range p.snap.Instances(k.ID, k.Active) {
		switch n := p.snap.Node(i.Node); {
		case n == nil || n.Status == lifecycle.Removed:
		case i.MaySign(p.snap.Version(k.ID, k.Active)):
			return // if its node cannot sign, key_unavailable gives the reason
		case n.Signs() && i.WaitsForLead() && (first == 0 || i.PublishedAt < first):
			first = i.PublishedAt
		}
	}
	if first != 0 {
		p.add(wire.Critical, "key_pairs_wait", string(k.ID), signing.UseNow(k.ID), "nobody can sign with %s before %s: its key pairs were lost, and the new ones wait until verifiers have loaded them",
			k.ID, first.Add(k.Policy.Lead))
	}
}

// instances reports the nodes that cannot sign with a key, because their key pair is lost,
// not protected or could not be made.
func (p *problems) instances(k *lifecycle.Key) {
	for _, v := range p.snap.Versions(k.ID) {
		if v.Number != k.Active && v.State != lifecycle.PreActivation {
			continue
		}
		for _, i := range p.snap.Instances(k.ID, v.Number) {
			n := p.snap.Node(i.Node)
			switch {
			case n == nil || !n.Signs() || i.Revocation != nil || i.Detail == "" && i.Condition == lifecycle.Pending:
			case i.Condition == lifecycle.Pending:
				p.add(wire.Warning, "instance_not_made", string(k.ID), "put its key store right, which is tried again every minute; what is left there says chancery node orphans "+n.Name,
					"%s has no key pair of %s version %d: %s", n.Name, k.ID, v.Number, i.Detail)
			case i.Condition == lifecycle.Lost && v.Number == k.Active:
				p.add(wire.Critical, "instance_lost", string(k.ID), "chancery node reprovision "+n.Name+" --plan", "%s has lost its instance of %s version %d: %s", n.Name, k.ID, v.Number, i.Detail)
			}
		}
	}
}

// log checks the checkpoints on which a majority agreed.
func (p *problems) log() {
	every := p.snap.Cluster().Settings.CheckpointEvery
	confirmed, pos := p.snap.Confirmed(), p.snap.Position()
	mark := p.snap.Mark()
	if mark.Index > confirmed.Index && pos.Index > mark.Index+checkpointSlack {
		p.add(wire.Warning, "checkpoint_old", "", "chancery log verify", "the last checkpoint that a majority agreed on is of entry %d, %d entries ago; one is due every %s",
			confirmed.Index, pos.Index-confirmed.Index, every)
	}
}

// checkpointSlack is the number of entries after a mark within which a majority normally
// agrees.
const checkpointSlack = 1000
