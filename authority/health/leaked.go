package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Leaked returns the compromised key pairs of a key.
func (c Cluster) Leaked(key lifecycle.KeyID) state.Revoked {
	return c.View.RevokedKeys(key, func(r *state.KeyRevocation) bool { return r.Record.Reason.IsCompromise() })
}

// StillTrusting returns the consumers that may still accept kids that were revoked at an instant.
func (c Cluster) StillTrusting(key lifecycle.KeyID, kids []string, at lifecycle.Instant) []state.ConsumerStatus {
	return c.View.Holdouts(state.Revoked{Key: key, KIDs: kids, At: at}, c.Now)
}

// leaked reports verifiers that still trust compromised key pairs. A problem is visible to the readers
// of its key, so the consumers of other CAs are only counted. Those below k are named in a problem
// of their own key.
func (p *problems) leaked(k *lifecycle.Key, trusting []state.ConsumerStatus) {
	if len(trusting) == 0 {
		return
	}
	p.addLeaked(k.ID, k.ID, trusting)
	for _, below := range p.View.IssuersBelow(k.ID) {
		if own := slices.DeleteFunc(slices.Clone(trusting), func(t state.ConsumerStatus) bool { return !t.Consumer.Lists(below) || t.Consumer.Lists(k.ID) }); len(own) > 0 {
			p.addLeaked(k.ID, below, own)
		}
	}
}

func (p *problems) addLeaked(leaked, subject lifecycle.KeyID, trusting []state.ConsumerStatus) {
	severity, others := warning, 0
	var names, owners []string
	var first *lifecycle.Consumer
	for _, t := range trusting {
		if t.Consumer.Class == lifecycle.Required {
			severity = critical
		}
		if !t.Consumer.Lists(subject) {
			others++
			continue
		}
		if first == nil || t.Consumer.Class == lifecycle.Required && first.Class != lifecycle.Required {
			first = t.Consumer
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
	if others > 0 {
		names = append(names, fmt.Sprintf("the verifiers of related keys (%d)", others))
	}
	hint := "chancery report revocations --key " + string(leaked) + " --verifiers"
	if is := p.View.Issuer(leaked); is != nil && is.Kind == lifecycle.RootIssuer {
		hint = "no CRL revokes a root: remove it from their trust stores, then " + hint
	} else if is == nil && first != nil {
		hint = "chancery consumer show " + first.Name
	}
	p.add(severity, codeLeakedKeyTrusted, string(subject), hint, "%s has leaked, and %s may still trust it: ask %s",
		leaked, strings.Join(names, ", "), cmp.Or(strings.Join(owners, ", "), "their owners"))
}

// revokedAccepted reports the required consumers whose probe has shown that a running service accepts a
// revoked certificate or key.
func (p *problems) revokedAccepted() {
	for _, c := range p.View.Consumers() {
		if c.RetiredAt != 0 || c.Class != lifecycle.Required {
			continue
		}
		rows := slices.DeleteFunc(p.View.Confirmations(c.Name), func(row *lifecycle.Confirmation) bool {
			return isGone(c, row, p.Now) || !p.acceptsRevoked(row)
		})
		if len(rows) == 0 {
			continue
		}
		p.add(warning, codeRevokedAccepted, c.Name, "check that the service loads and enforces its current keys and revocation list, then restart its agent",
			"consumer %s of %s accepted a revoked certificate or key on %s", c.Name, c.Owner, machineNames(rows))
	}
}

func (p *problems) acceptsRevoked(row *lifecycle.Confirmation) bool {
	probe := row.Reported().Probe
	return probe != nil && slices.ContainsFunc(probe.Accepted, func(s lifecycle.ProbedSample) bool {
		if s.Index == 0 {
			return p.revokedWithoutLeak(s.KID)
		}
		return !sampleExpired(s, p.Now)
	})
}

// revokedWithoutLeak reports whether a key pair or its CA chain is still revoked. It excludes compromised
// key pairs, which have their own problem.
func (p *problems) revokedWithoutLeak(kid string) bool {
	ver := p.View.VersionByKID(kid)
	if ver == nil || slices.Contains(p.Leaked(ver.Key).KIDs, kid) {
		return false
	}
	ca := p.View.CACertByKID(kid)
	if ca != nil && p.Now > p.View.LastCAExpiry(ca) {
		return false // verifiers reject an expired CA anyway
	}
	return p.View.RevokedInChain(ca) != nil || slices.Contains(p.View.RevokedVersions(ver.Key, []uint64{ver.Number}).KIDs, kid)
}
