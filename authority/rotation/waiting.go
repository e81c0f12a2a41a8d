package rotation

import (
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// noticeAfter is how long a rotation waits for instances before this is reported. It is
// enough for a node that restarts.
const noticeAfter = 5 * lifecycle.Minute

// noteWaiting reports, once for each step, that a version waits for somebody and not only
// for time.
func (p *planner) noteWaiting(k *lifecycle.Key, v *lifecycle.Version, instances []*lifecycle.Instance) {
	since := v.Created.At.Add(noticeAfter)
	if v.PublishedAt != 0 {
		since = p.timeDone(k, v)
		if p.view.Issuer(k.ID) != nil || k.Issuer != "" {
			since = max(since, v.PublishedAt.Add(noticeAfter)) // certificates are made by themselves, except an external issuer's
		}
	}
	if v.NotedAt >= since || !p.due(since) {
		return
	}
	if waits := p.waitsFor(k, v, instances); len(waits) > 0 {
		p.add(stepID{key: k.ID, version: v.Number}, &command.NoteWaiting{Key: k.ID, Version: v.Number, For: formatWaits(waits)}, "it waits for somebody", state.RefKey(k), state.RefVersion(v))
	}
}

// timeDone returns when the waiting times of a published version have passed.
func (p *planner) timeDone(k *lifecycle.Key, v *lifecycle.Version) lifecycle.Instant {
	if s := v.Skips(lifecycle.GateActivate); s != nil {
		return s.At
	}
	if !v.Gated() {
		return v.PublishedAt
	}
	return v.PublishedAt.Add(p.view.Lead(k, p.now))
}

// waitsFor returns what a version that is not active yet waits for, except time.
func (p *planner) waitsFor(k *lifecycle.Key, v *lifecycle.Version, instances []*lifecycle.Instance) (out []Wait) {
	if v.PublishedAt != 0 {
		g := p.view.Gate(k, v, lifecycle.GateActivate, p.now)
		out = append(p.uncertified(k, v, g.Uncertified), waitsForConsumers(g.Holdouts, v.PublishedAt)...)
	}
	out = append(out, p.waitsForAlgorithm(k, v)...)
	if ready, _ := p.countInstances(instances); ready < state.MinReady(k, v) {
		out = append(out, p.unready(k, v, instances)...)
	}
	return out
}

// formatWaits joins waits into one line that fits into a command.
func formatWaits(waits []Wait) string {
	const most = command.MaxTextBytes - 40 // room for how many were left out
	var parts []string
	bytes := 0
	for i, w := range waits {
		s := strings.TrimSpace(w.Kind + " " + w.Name)
		if w.Owner != "" {
			s += " of " + w.Owner
		}
		if bytes += len(s) + 2; bytes > most {
			parts = append(parts, fmt.Sprintf("and %d more", len(waits)-i))
			break
		}
		parts = append(parts, s)
	}
	return strings.Join(parts, ", ")
}

// uncertified returns the instances without the certificate that they need, and who has to
// issue it.
func (p *planner) uncertified(k *lifecycle.Key, v *lifecycle.Version, nodes []*lifecycle.Node) (out []Wait) {
	is := p.view.Issuer(k.ID)
	for _, n := range nodes {
		w := Wait{Kind: "certificate", Name: n.Name, SinceAt: v.PublishedAt, Hint: "chancery issuer show " + string(k.ID),
			Detail: fmt.Sprintf("the instance on %s has no CA certificate yet", n.Name)}
		if is == nil {
			w.Detail = fmt.Sprintf("the instance on %s has no certificate yet: an instance of %s signs it", n.Name, k.Issuer)
			w.Hint = "chancery issuer show " + string(k.Issuer)
			out = append(out, w)
			continue
		}
		switch is.Kind {
		case lifecycle.ExternalIssuer:
			w.Detail += ": the CA above it signs its request, and somebody imports the answer"
			w.Hint = hint.Certify(p.view, k.ID, fmt.Sprintf("chancery issuer csr %s --node %s", k.ID, n.Name))
		case lifecycle.IssuingIssuer:
			w.Detail += ": an instance of " + string(is.Parent) + " signs it"
		default:
			w.Detail += ": it signs its own"
		}
		out = append(out, w)
	}
	return out
}

// waitsForAlgorithm returns the consumers that delay the publication of v, which is k's newest version.
func (p *planner) waitsForAlgorithm(k *lifecycle.Key, v *lifecycle.Version) (out []Wait) {
	for _, h := range p.algorithmHoldouts(k) {
		out = append(out, Wait{Kind: "consumer", Name: h.Consumer.Name, Owner: h.Consumer.Owner, SinceAt: v.Created.At,
			Detail: fmt.Sprintf("%d of %d instances have proven that they verify %s", h.Have, h.Expect, p.view.NextAlgorithm(k)),
			Hint:   fmt.Sprintf("upgrade its verifier, and run there: chancery consumer run %s --out FILE --test-exec COMMAND", h.Consumer.Name)})
	}
	return out
}

// waitsForAdmission returns the consumers that keep a new key pair from signing.
func (p *planner) waitsForAdmission(i *lifecycle.Instance) []Wait {
	waits := waitsForConsumers(p.admissionHoldouts(i), i.PublishedAt)
	for n := range waits {
		w := &waits[n]
		w.Detail = fmt.Sprintf("%s cannot sign until its new public key is confirmed; %s", p.nodes[i.Node].Name, w.Detail)
		w.Hint += fmt.Sprintf("; to continue without it: chancery consumer waive %s --key %s --version %d --gate %s --comment TEXT", w.Name, i.Key, i.Version, lifecycle.GateActivate)
	}
	return waits
}

// waitsForWithdrawal returns the consumers that still have a deactivated version. consumer run installs
// whatever is published, so waiting for it would never end.
func waitsForWithdrawal(g state.Gate, v *lifecycle.Version) []Wait {
	remedy := "set verify_window with chancery key policy set " + string(v.Key)
	if g.OpensAt != 0 {
		remedy = "wait until verify_window has passed"
	}
	waits := waitsForConsumers(g.Holdouts, v.DeactivatedAt)
	for n := range waits {
		waits[n].Hint = fmt.Sprintf("chancery rotation skip %s --version %d --gate %s --comment TEXT, or %s; consumer run only drops a withdrawn version", v.Key, v.Number, lifecycle.GateWithdraw, remedy)
	}
	return waits
}

// waitsForConsumers returns the consumers that a gate of the version waits for.
func waitsForConsumers(holdouts []state.ConsumerStatus, since lifecycle.Instant) (out []Wait) {
	for _, h := range holdouts {
		w := Wait{Kind: "consumer", Name: h.Consumer.Name, Owner: h.Consumer.Owner, SinceAt: since, Hint: "chancery consumer show " + h.Consumer.Name}
		w.Detail = fmt.Sprintf("%d of %d instances have confirmed", h.Have, h.Expect)
		switch {
		case h.Lapsed:
			w.Detail += fmt.Sprintf(", none since %s: what they said has lapsed", h.LastAt)
		case h.LastAt == 0:
			w.Detail += ", none ever for this key"
		case h.Still > 0:
			w.Detail += fmt.Sprintf(", %d still have it", h.Still)
		case h.Behind > 0:
			w.Detail += fmt.Sprintf(", %d may not have loaded it yet", h.Behind)
		case h.Probe == state.ProbeNeedsFiles:
			w.Detail += ", and " + string(h.Probe)
			w.Hint = "give its agent --out, or: chancery consumer waive " + h.Consumer.Name + " --key KEY --version N --comment TEXT"
		case h.Probe != "":
			w.Detail += ", and " + string(h.Probe)
		}
		out = append(out, w)
	}
	return out
}
