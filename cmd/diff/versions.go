package diff

import (
	"fmt"
	"strconv"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// version compares a version of a key that both states have.
func (c *comparison) version(was, is *lifecycle.Version) {
	if is == nil || c.was.keys[string(is.Key)] == nil {
		return // the key is new or gone, which says it all
	}
	if was == nil {
		was = &lifecycle.Version{State: lifecycle.PreActivation}
		c.newVersion(is)
	}
	key, number := string(is.Key), strconv.FormatUint(is.Number, 10)
	ch := Change{Subject: versionName("key "+key, is.Number)}
	acts := func(kinds ...string) []Act { return c.is.acts(versionName(key, is.Number), kinds...) }
	of := func(verb string, flags ...string) string {
		return typed(append([]string{"key", verb, key, "--version", number}, flags...)...)
	}
	switch r := is.Revocation; {
	case revoked(is) && !revoked(was):
		ch.What, ch.Acts = "was revoked: "+string(r.Reason), revocation(r)
		if r.Comment != "" {
			ch.What += ", " + r.Comment
		}
		ch.Next, ch.Note = c.wayOn(is.Key, finalEnd)
	case is.State == lifecycle.Suspended && was.State != lifecycle.Suspended:
		ch.What, ch.Acts, ch.Undo = "was suspended", acts(state.EventKeySuspended), of("resume")
	case was.State == lifecycle.Suspended && is.State == was.SuspendedFrom:
		ch.What, ch.Acts, ch.Undo = "was resumed", acts(state.EventKeyResumed), of("suspend")
	case is.State == lifecycle.Deactivated && was.State != lifecycle.Deactivated && is.RolledBackAt == 0:
		ch.What, ch.Acts = "does not sign any more", acts(state.EventKeyDeactivated)
		ch.Next, ch.Note = c.wayOn(is.Key, "a version that was deactivated signs no more")
	case is.State == lifecycle.Destroyed && was.State != lifecycle.Destroyed:
		ch.What, ch.Acts = "was destroyed", acts(state.EventKeyDestroyed, state.EventKeyDestroyScheduled)
		ch.Next, ch.Note = c.wayOn(is.Key, "its private keys are erased")
	}
	if ch.What != "" {
		c.add(ch)
	}
	if is.VerifyOnlyAt != 0 && was.VerifyOnlyAt == 0 {
		c.add(Change{Subject: ch.Subject, What: "had its private keys erased by policy", Acts: acts(state.EventKeyVerifyOnly), Note: "this does not affect its signatures"})
	}
	switch {
	case is.DestroyAt != 0 && was.DestroyAt == 0 && !is.Erasing:
		c.add(Change{Subject: ch.Subject, What: "will be destroyed from " + is.DestroyAt.String() + " on", Acts: acts(state.EventKeyDestroyScheduled), Undo: of("destroy", "--cancel")})
	case is.DestroyAt == 0 && was.DestroyAt != 0:
		c.add(Change{Subject: ch.Subject, What: "will not be destroyed", Acts: acts(state.EventKeyDestroyCancelled), Next: of("destroy", "--yes"), Note: "what is erased does not come back"})
	}
}

// revoked reports whether the version was revoked for good. A certificate hold only suspends.
func revoked(v *lifecycle.Version) bool {
	return v.Revocation != nil && v.Revocation.Reason != lifecycle.CertificateHold
}

func (c *comparison) newVersion(is *lifecycle.Version) {
	ch := Change{Subject: versionName("key "+string(is.Key), is.Number), What: "was made", Acts: origin(is.Created)}
	switch {
	case is.RolledBackAt != 0:
		ch.What = "was made and given up again"
	case is.State == lifecycle.PreActivation:
		ch.Undo = typed("rotation", "rollback", string(is.Key), "--version", strconv.FormatUint(is.Number, 10))
	case is.ActivatedAt != 0:
		ch.What, ch.Note = "was made and activated", "a rotation that is complete is not undone"
	}
	c.add(ch)
}

// wayOn returns what gives the key a version that signs, unless it has one.
func (c *comparison) wayOn(key lifecycle.KeyID, why string) (next, note string) {
	if k := c.is.keys[string(key)]; k != nil && k.Active != 0 {
		return "", fmt.Sprintf("%s; version %d signs", why, k.Active)
	}
	return typed("key", "replace", string(key), "--emergency", "--reason", string(lifecycle.Superseded)), why + "; the way on is a new version"
}

// instance reports a key pair that was given up by itself. The state of its version explains
// all others.
func (c *comparison) instance(was, is *lifecycle.Instance) {
	if was == nil || is == nil || was.Condition != lifecycle.Ready || is.Revocation == nil || was.Revocation != nil {
		return
	}
	v, n := c.is.versions[fmt.Sprintf("%s\x00%016x", is.Key, is.Version)], c.is.nodes[string(is.Node)]
	if v == nil || revoked(v) || n == nil {
		return
	}
	ch := Change{Subject: versionName("key "+string(is.Key), is.Version) + " on " + n.Name, What: "was revoked: " + string(is.Revocation.Reason), Note: finalEnd,
		Acts: revocation(is.Revocation)}
	if v.Shared != nil {
		ch.Note = "`chancery key share` can give the node a new copy"
	} else if n.Signs() && c.inUse(c.is.keys[string(is.Key)]) {
		ch.Next, ch.Note = typed("key", "rotate", string(is.Key)), finalEnd+"; the next version has a key pair there"
	}
	c.add(ch)
}
