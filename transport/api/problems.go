package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/rotation"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func (p *problems) auditAndBackups() {
	for _, found := range p.known.EvidenceProblems(p.snap.View, p.now()) {
		w := wireProblem(found.Problem)
		w.Subject = found.Node
		if found.Confidential != "" && access.Decide(p.me, access.LogRead, "").Allowed {
			w.Message += "; " + found.Confidential
		}
		p.problem(p.status, w)
	}
}

// openFences lists the fences that are still open, and reports those as problems that take
// longer than the leases of silent nodes and an election.
func (p *problems) openFences() {
	b := authority.BoundsOf(p.snap.View)
	for _, f := range p.snap.OpenFences() {
		w, _ := p.fenceStatus(p.snap.View, f)
		o := wire.OpenFence{Index: f.Index, Cause: f.Cause, Versions: notNil(f.Versions), Subject: wire.Text(f.Subject), OpenedAt: wire.Time(f.OpenedAt),
			By: wire.Time(w.FencedBy), WaitsFor: []string{}, Nodes: nodeOutcomes(p.snap.View, w.Ends, f.OpenedAt), RequestID: wire.Text(f.RequestID)}
		about := f.Subject
		if f.Key != "" && p.mayRead(f.Key) {
			o.Key, about = wire.Text(f.Key), string(f.Key)
		}
		for _, n := range o.Nodes {
			if n.Outcome == wire.Pending {
				o.WaitsFor = append(o.WaitsFor, n.Node)
			}
		}
		p.status.OpenFences = append(p.status.OpenFences, o)
		if age := p.now() - f.OpenedAt; age > lifecycle.Instant(b.Fenced+b.Election) {
			p.add(wire.Critical, "fence_open", about, fenceHint(f, o.WaitsFor), "%s of entry %d is not fenced after %s: %s may still sign with the right that was taken away",
				f.Cause, f.Index, lifecycle.Milliseconds(age), orNobody(o.WaitsFor))
		}
	}
}

func fenceHint(f *lifecycle.Fence, pending []string) string {
	switch {
	case f.RequestID != "":
		return "chancery wait " + f.RequestID + " --for " + wire.Fenced
	case len(pending) > 0:
		return "chancery node show " + pending[0]
	}
	return "chancery status --watch"
}

func orNobody(names []string) string {
	if len(names) == 0 {
		return "nobody, as far as is known,"
	}
	return strings.Join(names, ", ")
}

// glassProblem is how long the use of break glass is reported as a problem.
const glassProblem = lifecycle.Instant(lifecycle.Day)

// approvals reports proposals that wait for approval, and changes that were made without it.
func (p *problems) approvals() {
	p.status.OpenProposals = len(p.snap.Proposals())
	if g := p.snap.Cluster().BrokenGlass; g != nil && p.now()-g.At < glassProblem {
		p.add(wire.Warning, "glass_broken", g.Subject, "chancery events --kind proposal.break_glass", "%s did %s without the approvals it needs, at %s: %s", g.By, g.Verb, g.At, g.Reason)
	}
}

// rotation reports problems in the rotation of one key.
func (p *problems) rotation(k *lifecycle.Key, now lifecycle.Instant) {
	name := string(k.ID)
	if k.Pause != nil {
		p.add(wire.Warning, "rotation_paused", name, "chancery rotation resume "+name, "the rotation of %s is paused since %s by %s: %s", name, k.Pause.At, k.Pause.By, k.Pause.Reason)
		return
	}
	newest := p.snap.Version(k.ID, k.Newest)
	if newest == nil || newest.State != lifecycle.PreActivation || newest.NotedAt == 0 {
		return
	}
	pr := rotation.Explain(p.snap.View, k.ID, now)
	if rotation.ForSomebody(pr.WaitsFor) {
		p.add(wire.Warning, "rotation_waiting", name, pr.WaitsFor[0].Hint, "version %d of %s waits to %s for %s", pr.Version, name, pr.Next, who(pr.WaitsFor))
	}
}

// who names whom a rotation waits for.
func who(waits []rotation.Wait) string {
	const most = 5 // `rotation show` lists all of them
	var parts []string
	for i, w := range waits {
		if i == most {
			parts = append(parts, fmt.Sprintf("%d more", len(waits)-most))
			break
		}
		s := strings.TrimSpace(w.Kind + " " + w.Name)
		if w.Owner != "" {
			s += " of " + w.Owner
		}
		if w.Detail != "" {
			s += " (" + w.Detail + ")"
		}
		parts = append(parts, s)
	}
	return strings.Join(parts, "; ")
}

// leaked reports verifiers that still trust compromised key pairs.
func (p *problems) leaked(k *lifecycle.Key) {
	var gone []string
	var last lifecycle.Instant
	for _, v := range p.snap.Versions(k.ID) {
		if v.Revocation != nil && v.Revocation.Reason.IsCompromise() && !v.InTrustSet() {
			gone, last = append(gone, p.snap.PublishedKIDs(k.ID, []uint64{v.Number})...), max(last, v.Revocation.At)
			continue
		}
		for _, i := range p.snap.Instances(k.ID, v.Number) {
			if r := i.Revocation; r != nil && r.Reason.IsCompromise() && i.Condition == lifecycle.InstanceBad && i.PublishedAt != 0 {
				gone, last = append(gone, i.KID), max(last, r.At)
			}
		}
	}
	trusting := p.localHealth(p.snap.View).StillTrusting(k.ID, gone, last)
	if len(trusting) == 0 {
		return
	}
	severity, first := wire.Warning, trusting[0].Consumer
	var names, owners []string
	for _, t := range trusting {
		if t.Consumer.Class == lifecycle.Required && severity != wire.Critical {
			severity, first = wire.Critical, t.Consumer
		}
		names = append(names, t.Consumer.Name)
		who := t.Consumer.Owner
		if contact := t.Consumer.Contact; contact != "" && contact != who {
			who += " (" + contact + ")"
		}
		if !slices.Contains(owners, who) {
			owners = append(owners, who)
		}
	}
	p.add(severity, "leaked_key_trusted", string(k.ID), "chancery consumer show "+first.Name,
		"%s has leaked, and %s may still trust it: ask %s", k.ID, strings.Join(names, ", "), strings.Join(owners, ", "))
}

// endingWithin is the time within which a late certificate expires that is a problem.
const endingWithin = 3 * lifecycle.Day

// endings are the certificates that expire soon without having been renewed.
type endings struct {
	count int
	names []string // of the first ones
}

// certificates reports certificates that expire soon and should have been renewed.
func (p *problems) certificates() {
	if !access.Decide(p.me, access.CertRead, "").Allowed {
		return
	}
	soon, err := p.endings.get(p.call, p.now(), p.endingSoon)
	if err != nil {
		p.Logger.Warn("look for certificates that end soon", "err", err)
		return
	}
	if soon.count == 0 {
		return
	}
	named, ends, them := strings.Join(soon.names, ", "), "certificates end", "them"
	if soon.count == 1 {
		ends, them = "certificate ends", "it"
	}
	if soon.count > len(soon.names) {
		named += ", ..."
	}
	p.add(wire.Warning, "certificates_ending", "", "chancery cert list --status late", "%d %s within three days and nobody has renewed %s: %s", soon.count, ends, them, named)
}

func (p *problems) endingSoon() (soon endings, rows int, err error) {
	ending, rows, err := p.endingUntil(p.now().Add(endingWithin))
	if err != nil {
		return soon, rows, err
	}
	ending = slices.DeleteFunc(ending, func(c toRenew) bool { return !c.late })
	soon.count = len(ending)
	first, err := p.firstOf(ending)
	for _, c := range first {
		soon.names = append(soon.names, c.Name)
	}
	return soon, rows, err
}
