package api

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// A keyChange is a key before and after a planned change that stops it from signing, in whole or
// in part. Its description comes from the two states, so it cannot disagree with Apply.
type keyChange struct {
	before, after *state.View
	key           lifecycle.KeyID
	versions      []uint64         // the existing versions that the change affects
	node          lifecycle.NodeID // if set, the change affects only this node's key pairs
	replaces      bool             // a new version takes over
}

// previewStop is the preview of a command that stops whole versions from signing.
func previewStop[B command.Body](c *call, _ *wire.Operation, p *planned, body B) error {
	return c.describeKeyChange(p, body, keyChange{versions: p.outcome.Versions})
}

// describeKeyChange completes k with the key and its states, and adds its effects to p.
func (c *call) describeKeyChange(p *planned, body command.Body, k keyChange) (err error) {
	k.before, k.key = p.v, p.outcome.Key
	if k.after, err = c.simulate(p.v, body); err == nil {
		k.effects(p.say)
	}
	return err
}

func (k *keyChange) effects(say func(string, ...any)) {
	if k.node != "" {
		k.describeKeyPairs(say)
	} else {
		k.describeVersions(say)
	}
	k.describeJWKS(say)
	key := k.after.Key(k.key)
	if key.Pause != nil && k.before.Key(k.key).Pause == nil {
		say("the rotation of %s would be paused", k.key)
	}
	suspended := func(ver *lifecycle.Version) bool {
		return ver.State == lifecycle.Suspended && ver.SuspendedFrom == lifecycle.Active
	}
	switch signers := signersOf(k.after, k.key); {
	case k.replaces:
	case len(signers) > 0:
		say("%s would keep signing with %s/%d", strings.Join(signers, ", "), k.key, key.Active)
	case slices.ContainsFunc(k.after.Versions(k.key), suspended):
		say("nothing would sign for %s until it is resumed or another version is active", k.key)
	default:
		say("nothing would sign for %s until another version is active", k.key)
	}
}

func (k *keyChange) describeKeyPairs(say func(string, ...any)) {
	for _, n := range k.versions {
		what := "key pair"
		if k.before.Version(k.key, n).Shared != nil {
			what = "copy"
		}
		say("the %s of %s/%d on %s would be revoked", what, k.key, n, nodeName(k.before, k.node))
	}
}

// describeVersions has one sentence for all versions with the same transition.
func (k *keyChange) describeVersions(say func(string, ...any)) {
	var transitions []string
	versions := map[string][]uint64{}
	for _, n := range k.versions {
		was, is := k.before.Version(k.key, n).State, k.after.Version(k.key, n).State
		text := "become " + is.String()
		if was == is {
			text = "stay " + is.String()
		} else if was.MaySign() {
			text += " and stop signing"
		}
		if versions[text] == nil {
			transitions = append(transitions, text)
		}
		versions[text] = append(versions[text], n)
	}
	for _, text := range transitions {
		say("versions %v of %s would %s", versions[text], k.key, text)
	}
}

func (k *keyChange) describeJWKS(say func(string, ...any)) {
	changed := false
	for _, n := range k.versions {
		if was, is := countPublicKeys(k.before, k.key, n), countPublicKeys(k.after, k.key, n); is < was {
			say("%d of %d public keys of %s/%d would leave the JWKS at once", was-is, was, k.key, n)
			changed = true
		}
	}
	if !changed {
		say("no public key of %s would leave the JWKS now", k.key)
	} else if !k.replaces {
		say("caches would have let go of the old JWKS within %s", k.before.Key(k.key).Policy.LongestCached())
	}
}

// countPublicKeys returns how many public keys of a version are in the JWKS.
func countPublicKeys(v *state.View, key lifecycle.KeyID, version uint64) int {
	kids := map[string]bool{} // the copies of a shared key have the same kid
	for _, i := range v.Instances(key, version) {
		if i.InTrustSet(v.Version(key, version)) {
			kids[i.KID] = true
		}
	}
	return len(kids)
}

// signersOf returns the names of the nodes that may sign with the active version of a key.
func signersOf(v *state.View, key lifecycle.KeyID) (names []string) {
	for _, n := range v.Nodes() {
		if v.RightToSign(state.SigningRequest{Node: n.ID, Key: key, Itself: true}).Lacks == 0 {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}
