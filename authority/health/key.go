package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/authority/rotation"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	// rotationNotice is the longest advance warning before a pinned key rotates.
	rotationNotice = 30 * lifecycle.Day
	// adoptionGrace is longer than a new node needs to search the key store that it adopted.
	adoptionGrace = 10 * lifecycle.Minute
)

// KeyProblems returns the custody problems of one key.
func (c Cluster) KeyProblems(k *lifecycle.Key) []Problem {
	active := c.View.Version(k.ID, k.Active)
	problems := c.importProblems(k, active)
	if active != nil {
		problems = slices.Concat(problems, c.availability(k, active), c.pinnedRotation(k, active), c.wrappable(k))
	}
	for _, ver := range c.View.Versions(k.ID) {
		if ver.Shared != nil {
			problems = append(problems, c.sharedProblems(k, ver)...)
		}
	}
	return problems
}

// Signers returns the holders of a version, without new key pairs that may not sign yet.
func (c Cluster) Signers(key lifecycle.KeyID, version uint64) Holders {
	return slices.DeleteFunc(c.Holders(key, version), func(h Holder) bool { return h.State == Running && h.Instance.WaitsForLead() })
}

func (c Cluster) availability(k *lifecycle.Key, active *lifecycle.Version) []Problem {
	holders := c.Signers(k.ID, active.Number)
	if len(holders) == 0 || holders.Running() > 0 {
		return nil
	}
	issuer, hint := c.View.Issuer(k.ID), alternatives(c.restoreHint(active, holders), holders.RecoveryHint())
	if len(holders.Remaining()) == 0 {
		if c.generating(k) {
			return nil
		}
		if heir := c.adopter(holders); heir != nil {
			return []Problem{{Code: NoKeyPair, Critical: true, Key: k.ID, Cause: heir.Name + " is searching its key store",
				Hint:    alternatives("if its HSM has the key: chancery node wait "+heir.Name, c.restoreHint(active, holders), ReplacementHint(k, issuer, false)),
				Message: fmt.Sprintf("no node can sign with %s: %s has not found version %d in its key store yet", k.ID, heir.Name, k.Active)}}
		}
		stays := slices.ContainsFunc(holders, func(h Holder) bool { return h.Node.Status != lifecycle.Removed })
		return []Problem{{Code: NoKeyPair, Critical: true, Key: k.ID, Cause: holders.causes(), Hint: alternatives(hint, c.lostKeyHint(k, stays)),
			Message: fmt.Sprintf("no node has a key pair of %s version %d: %s", k.ID, k.Active, holders)}}
	}
	p := Problem{Code: KeyUnavailable, Critical: true, Key: k.ID, Cause: holders.causes(), Hint: hint,
		Message: fmt.Sprintf("no running node can sign with %s: %s", k.ID, holders)}
	if issuer != nil && issuer.Kind == lifecycle.RootIssuer {
		p.Critical = !c.hasChild(issuer) // its issuers keep working until its CRL expires
	}
	return []Problem{p}
}

// lostKeyHint returns the commands that clear NoKeyPair. Rotating alone does not, because the lost
// version stays active until the new one's lead has passed.
func (c Cluster) lostKeyHint(k *lifecycle.Key, nodeStays bool) string {
	activate := activateEarlyHint(k)
	next := ReplacementHint(k, c.View.Issuer(k.ID), nodeStays)
	switch {
	case next != rotateHint(k): // a new key must replace it
	case c.View.Version(k.ID, k.Newest).State == lifecycle.PreActivation:
		next = activate
	default:
		next += ", then " + activate
	}
	return c.orRetire(next, k)
}

func rotateHint(k *lifecycle.Key) string { return "chancery key rotate " + string(k.ID) }

func (c Cluster) hasChild(parent *lifecycle.Issuer) bool {
	return slices.ContainsFunc(c.View.Issuers(), func(i *lifecycle.Issuer) bool { return i.Parent == parent.Name })
}

// generating reports whether a signer is creating or publishing a key pair of the active version.
func (c Cluster) generating(k *lifecycle.Key) bool {
	return k.Custody == lifecycle.Distributed && slices.ContainsFunc(c.View.Instances(k.ID, k.Active), func(i *lifecycle.Instance) bool {
		return c.View.Node(i.Node).Signs() && (i.Condition == lifecycle.Pending || i.WaitsForLead())
	})
}

// adopter returns a node that has just joined with the key store of a former holder, or nil.
func (c Cluster) adopter(former Holders) *lifecycle.Node {
	for _, n := range c.View.Nodes() {
		if n.Status != lifecycle.Removed && c.Now < n.Joined.At.Add(adoptionGrace) && slices.ContainsFunc(former, func(h Holder) bool { return h.Node.ID == n.Predecessor }) {
			return n
		}
	}
	return nil
}

// ReplacementHint returns how to replace a key whose last key pair is lost. issuer is nil for
// other keys, and nodeStays is true if the holder continues with a new key store.
func ReplacementHint(k *lifecycle.Key, issuer *lifecycle.Issuer, nodeStays bool) string {
	switch {
	case issuer != nil && issuer.Kind == lifecycle.RootIssuer:
		return newRootHint
	case k.Custody == lifecycle.Singleton && !nodeStays:
		return "create a new key on another node: chancery key create NAME --custody singleton --node NODE"
	}
	return rotateHint(k)
}

// pinnedRotation warns before the schedule replaces a key that has a single public key.
func (c Cluster) pinnedRotation(k *lifecycle.Key, active *lifecycle.Version) []Problem {
	every := k.Policy.RotateEvery
	if k.Custody == lifecycle.Distributed || every == 0 || k.Pause != nil {
		return nil
	}
	if issuer := c.View.Issuer(k.ID); issuer != nil && issuer.Kind != lifecycle.RootIssuer {
		return nil // verifiers pin the root
	}
	at := active.ActivatedAt.Add(every)
	if c.Now < at.Add(-k.Policy.Lead-min(rotationNotice, every/3)) {
		return nil
	}
	hint := fmt.Sprintf(`to keep the public key: echo '{"rotate_every": "0s"}' | chancery key policy set %s --policy -`, k.ID)
	if next := c.View.Version(k.ID, k.Newest); next.State == lifecycle.PreActivation {
		at = max(at, next.PublishedAt.Add(k.Policy.Lead))
		hint += fmt.Sprintf(" && chancery rotation rollback %s --comment 'keep the pinned key'", k.ID)
	}
	when := "as soon as its next version is ready"
	if at > c.Now {
		when = c.countdown(at)
	}
	return []Problem{{Code: PinnedKeyRotates, Key: k.ID, Deadline: at, Hint: hint,
		Message: fmt.Sprintf("%s key %s rotates %s: verifiers that pin version %d will reject new signatures, and it cannot be reactivated", k.Custody, k.ID, when, k.Active)}}
}

// Overdue reports whether the active version is older than the policy allows.
func Overdue(v *state.View, k *lifecycle.Key, now lifecycle.Instant) bool {
	ver := v.Version(k.ID, k.Active)
	age := k.Policy.Overdue()
	return ver != nil && age > 0 && now > ver.ActivatedAt.Add(age)
}

func (p *problems) key(k *lifecycle.Key, late, ended bool) {
	name := string(k.ID)
	if late {
		hint := "chancery key rotate " + name
		if k.Newest > k.Active || k.Pause != nil {
			hint = "chancery rotation show " + name // there is no newer version to begin
		}
		p.add(warning, codeRotationOverdue, name, hint, "version %d of %s is older than its policy wants", k.Active, name)
	}
	if k.Active == 0 && !ended {
		p.add(warning, codeNoActiveVersion, name, "chancery key show "+name, "%s has no active version: nothing signs", name)
	}
	if k.ConfirmBy != 0 && p.Now > k.ConfirmBy {
		p.add(warning, codeBusinessReasonStale, name, "chancery key confirm "+name+" --reason 'why it still exists'", "nobody confirmed since %s why %s exists", k.ConfirmBy, name)
	}
	p.keyGrowth(k, true)
	p.rotation(k)
	p.instances(k)
	p.allWait(k)
}

// revokedByRecovery reports keys that cannot sign because a recovery reapplied their revocation. It is
// a notice, because the evidence does not show whether a replacement was lost.
func (p *problems) revokedByRecovery() {
	if p.View.Cluster().Recovery == nil {
		return
	}
	p.View.EachKey("", func(k *lifecycle.Key) bool {
		if k.Active != 0 {
			return true
		}
		newest := p.View.Version(k.ID, k.Newest)
		if p.revokedAgain(newest) && newest.State != lifecycle.Destroyed {
			p.add(warning, codeNoActiveVersion, string(k.ID), "if you still need it: "+RevocationHint(p.View, k.ID, newest.Revocation.Reason),
				"%s cannot sign: the recovery revoked version %d again, and lost any version that replaced it", k.ID, k.Newest)
		}
		return true
	})
}

// revokedAgain reports whether the last recovery has reapplied the revocation of a version.
func (c Cluster) revokedAgain(ver *lifecycle.Version) bool {
	r, rev := c.View.Cluster().Recovery, ver.Revocation
	return r != nil && rev != nil && rev.Index > r.Began.Index && rev.At < max(r.Began.At, r.WallTime)
}

// allWait reports an active version that has lost all its key pairs, while their replacements
// are still in their lead.
func (p *problems) allWait(k *lifecycle.Key) {
	var first lifecycle.Instant
	for _, i := range p.View.Instances(k.ID, k.Active) {
		switch n := p.View.Node(i.Node); {
		case n == nil || n.Status == lifecycle.Removed:
		case i.MaySign(p.View.Version(k.ID, k.Active)):
			return // if its node cannot sign, key_unavailable gives the reason
		case n.Signs() && i.WaitsForLead() && (first == 0 || i.PublishedAt < first):
			first = i.PublishedAt
		}
	}
	if first != 0 {
		p.add(critical, codeKeyPairsWait, string(k.ID), hint.UseNow(k.ID), "nobody can sign with %s before %s: its key pairs were lost, and the new ones wait until verifiers have loaded them",
			k.ID, first.Add(k.Policy.Lead))
	}
}

// instances reports the nodes that cannot sign with a key, because their key pair is lost,
// not protected or could not be made.
func (p *problems) instances(k *lifecycle.Key) {
	for _, v := range p.View.Versions(k.ID) {
		if v.Number != k.Active && v.State != lifecycle.PreActivation {
			continue
		}
		for _, i := range p.View.Instances(k.ID, v.Number) {
			n := p.View.Node(i.Node)
			switch {
			case n == nil || !n.Signs() || i.Revocation != nil || i.Detail == "" && i.Condition == lifecycle.Pending:
			case i.Condition == lifecycle.Pending:
				p.record(Problem{Code: codeInstanceNotMade, Cause: n.Name, Hint: "fix its key store, and the node retries within a minute; to list leftover key pairs: chancery node orphans " + n.Name,
					Message: fmt.Sprintf("%s has no key pair of %s version %d: %s", n.Name, k.ID, v.Number, i.Detail)}, string(k.ID), "")
			case i.Condition == lifecycle.Lost && v.Number == k.Active:
				p.record(Problem{Code: codeInstanceLost, Critical: true, Cause: n.Name, Hint: "chancery node reprovision " + n.Name + " --plan",
					Message: fmt.Sprintf("%s has lost its instance of %s version %d: %s", n.Name, k.ID, v.Number, i.Detail)}, string(k.ID), "")
			}
		}
	}
}

// rotation reports problems in the rotation of one key.
func (p *problems) rotation(k *lifecycle.Key) {
	name := string(k.ID)
	if k.Pause != nil {
		p.add(warning, codeRotationPaused, name, "chancery rotation resume "+name, "the rotation of %s is paused since %s by %s: %s", name, k.Pause.At, k.Pause.By, k.Pause.Reason)
		return
	}
	newest := p.View.Version(k.ID, k.Newest)
	if newest == nil || newest.State != lifecycle.PreActivation || newest.NotedAt == 0 {
		return
	}
	pr := rotation.Explain(p.View, k.ID, p.Now)
	if rotation.ForSomebody(pr.WaitsFor) {
		p.add(warning, codeRotationWaiting, name, pr.WaitsFor[0].Hint, "version %d of %s waits to %s for %s", pr.Version, name, pr.Next, who(pr.WaitsFor))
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

// SuccessorHint returns how to continue after the last version of a key was retired. Rotating a
// root would create a trust anchor that no verifier has.
func SuccessorHint(v *state.View, key lifecycle.KeyID) string { return hint.Successor(v, key) }

// RevocationHint returns how to continue after the active version of a key is revoked. After a
// compromise, any key but a root is replaced at once.
func RevocationHint(v *state.View, key lifecycle.KeyID, reason lifecycle.Reason) string {
	if is := v.Issuer(key); !reason.IsCompromise() || is != nil && is.Kind == lifecycle.RootIssuer {
		return SuccessorHint(v, key)
	}
	return fmt.Sprintf("chancery key replace %s --emergency --reason %s", key, reason)
}
