package api

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(changing("key.activate", wire.PathActivate, "Make a published version the one that signs", onVersion((*authority.Service).ActivateVersion),
		effects(func(p *planned, c *command.ActivateVersion) {
			p.say("version %v of %s would sign from now on", p.outcome.Versions, c.Key)
			if k := p.v.Key(c.Key); k != nil && k.Active != 0 {
				p.say("version %d would stop signing, and still be verified", k.Active)
			}
		})))
	declare(changing("key.suspend", wire.PathSuspend, "Stop a version from signing until it is resumed", onVersion((*authority.Service).SuspendVersion),
		about[*command.SuspendVersion]{preview: previewStop[*command.SuspendVersion]}))
	declare(changing("key.resume", wire.PathResume, "End a suspension", onVersion((*authority.Service).ResumeVersion),
		effects(func(p *planned, c *command.ResumeVersion) {
			if ver := p.v.Version(c.Key, c.Version); ver != nil && ver.State == lifecycle.Suspended && !ver.SuspendedFrom.MaySign() {
				p.say("%s/%d would become %s, and would not sign", c.Key, c.Version, ver.SuspendedFrom)
			} else {
				p.say("%s/%d would sign again", c.Key, c.Version)
			}
		})))
	declare(changing("key.deactivate", wire.PathDeactivate, "End the signing life of a version", onVersion((*authority.Service).DeactivateVersion),
		about[*command.DeactivateVersion]{preview: previewStop[*command.DeactivateVersion]}))
	declare(changing("key.revoke", wire.PathRevoke, "Revoke a key, versions of it or one instance", (*call).revokeKey,
		about[*command.Revoke]{preview: (*call).previewRevoke, progress: (*call).revoked, revokes: (*crlTracker).revokedKeys,
			crls: func(t *crlTracker, h health.Cluster) publication { return caPublication(h, t.outcome) }}))
	declare(changing("key.destroy", wire.PathDestroy, "Erase the private keys of a version after the waiting period", (*call).destroyVersion,
		effects(func(p *planned, c *command.ScheduleDestroy) {
			if c.Cancel {
				p.say("the private keys of version [%d] of %s would be kept: their erasure would be cancelled", c.Version, c.Key)
			} else {
				p.say("the private keys of version [%d] of %s would be erased after the waiting period", c.Version, c.Key)
				if v := p.v.Version(c.Key, c.Version); v != nil && v.VerifyOnlyAt != 0 && v.InTrustSet() {
					p.say("its signatures would no longer verify")
				}
			}
		})))
}

// onVersion handles a verb about one version.
func onVersion(do func(*authority.Service, context.Context, authority.Request, authority.VersionSpec) (authority.Result, error)) func(*call, authority.Request, *wire.VersionVerb) (any, error) {
	return func(c *call, req authority.Request, in *wire.VersionVerb) (any, error) {
		if in.Early && c.route.verb.Kind != command.KindActivateVersion {
			return nil, wire.Errorf(wire.Invalid, "early is for activate only")
		}
		r, err := do(c.Service, c.r.Context(), req, authority.VersionSpec{Key: c.name(), Version: in.Version, Comment: in.Comment, Early: in.Early})
		return c.operation(requested{key: c.name(), comment: in.Comment}, r, err)
	}
}

func (c *call) destroyVersion(req authority.Request, in *wire.Destroy) (any, error) {
	spec := authority.DestroySpec{VersionSpec: authority.VersionSpec{Key: c.name(), Version: in.Version, Comment: in.Comment}, Cancel: in.Cancel}
	a := requested{key: c.name(), comment: in.Comment}
	if in.Cancel {
		a.verb, a.final = "destroy cancel", true
	}
	r, err := c.Service.DestroyVersion(c.r.Context(), req, spec)
	return c.operation(a, r, err)
}

func (c *call) revokeKey(req authority.Request, in *wire.Revoke) (any, error) {
	spec := authority.RevokeSpec{Key: c.name(), Versions: in.Versions, Instance: in.KID, Node: in.Node, Reason: string(in.Reason),
		CompromisedSince: in.CompromisedSince.Instant(), Comment: in.Comment, Distrust: in.Distrust, KeepShared: in.KeepShared}
	before := c.Service.View()
	r, err := c.Service.Revoke(c.r.Context(), req, spec)
	response, err := c.operation(requested{key: c.name(), reason: in.Reason, since: in.CompromisedSince, comment: in.Comment}, r, err)
	if revoke, ok := r.Change.(*command.Revoke); ok && !r.DryRun {
		c.addDistrusted(response, before, revoke)
	}
	return response, err
}

// addDistrusted adds the plan's count of certificates to the response to a revocation. It runs after
// the commit, so that a CA with many certificates cannot delay its own revocation.
func (c *call) addDistrusted(response any, before *state.View, r *command.Revoke) {
	if op, ok := response.(*wire.Operation); ok && op.Committed != nil {
		c.describeDistrust(op, before, r)
	}
}

func (c *call) previewRevoke(op *wire.Operation, p *planned, r *command.Revoke) error {
	c.describeRevocation(op, p.v, r)
	return c.describeKeyChange(p, r, keyChange{versions: p.outcome.Versions, node: r.Node})
}

// describeRevocation adds who would be affected if op.Versions were revoked.
func (c *call) describeRevocation(op *wire.Operation, v *state.View, r *command.Revoke) {
	k := v.Key(r.Key)
	op.Nodes, op.StillTrusting = notNil(op.Nodes), []wire.Dependent{}
	op.Published = &wire.PublishedAt{WithinMS: int64(k.Policy.LongestCached())}
	op.BlastRadius = c.blastRadius(v, k, op.Versions, r.Node, op.CompromisedSince.Instant())
	c.describeDistrust(op, v, r)
}

// A keyChange is a key before and after a planned change that stops it from signing, in whole or
// in part. Its description comes from the two states, so it cannot disagree with Apply.
type keyChange struct {
	before, after *state.View
	key           lifecycle.KeyID
	versions      []uint64         // the existing versions that the change affects
	node          lifecycle.NodeID // if set, the change affects only this node's key pairs
	replaces      bool             // a new version takes over
	omitJWKS      bool             // the description is for someone who deals with CA certificates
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
	if !k.omitJWKS {
		k.describeJWKS(say)
	}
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

// describeDistrust warns about the certificates that the revocation of a CA key breaks. v is the
// state before the revocation.
func (c *call) describeDistrust(op *wire.Operation, v *state.View, r *command.Revoke) {
	warnTrustedSSHCA(op, v, r)
	cas := slices.DeleteFunc(v.CACerts(lifecycle.KeyID(op.Key)), func(ca *lifecycle.CACert) bool {
		return !slices.Contains(op.Versions, ca.Version) || !distrusts(r, ca)
	})
	if len(cas) == 0 {
		return
	}
	impact, err := health.DistrustImpact(v, c.now(), cas)
	if impact == (health.Impact{}) {
		return
	}
	tense := "will"
	if op.Committed == nil || op.Committed.At == 0 {
		tense = "would"
	}
	warning := fmt.Sprintf("certificates with %s in their chain %s stop verifying; not renewed yet: %d", op.Key, tense, impact.Count)
	if impact.Incomplete || impact.UnstoredUntil != 0 {
		warning += " or more"
	}
	if cert := impact.Example; cert != nil && access.Decide(v.Principal(c.caller.Principal), permission.CertRead, cert.Issuer).Allowed {
		warning += fmt.Sprintf(", including %s (%s)", nameOf(cert), cert.Serial)
	}
	if err != nil {
		warning += fmt.Sprintf(" (counting failed: %v)", err)
	}
	op.Warnings = append(op.Warnings, warning)
	if impact.UnstoredUntil != 0 {
		op.Warnings = append(op.Warnings, health.UnstoredWarning(impact.UnstoredUntil))
	}
}

// warnTrustedSSHCA warns about each version of an SSH CA that r revokes but leaves in the trust set.
// v is the state before the revocation.
func warnTrustedSSHCA(op *wire.Operation, v *state.View, r *command.Revoke) {
	if k := v.Key(r.Key); k == nil || k.Purpose != lifecycle.ForSSH {
		return
	}
	if r.Distrust || r.Reason.IsCompromise() || r.Node != "" {
		return
	}
	for _, n := range op.Versions {
		if version := v.Version(r.Key, n); version == nil || !version.InTrustSet() {
			continue
		}
		warning := fmt.Sprintf("%s/%d stays among the published CA keys, so only servers with the current KRL reject its certificates", r.Key, n)
		if r.Reason != lifecycle.CertificateHold { // a hold cannot distrust
			warning += fmt.Sprintf("; to withdraw it, run chancery key revoke %s --version %d --reason %s --distrust, then update the servers' CA keys", r.Key, n, r.Reason)
		}
		op.Warnings = append(op.Warnings, warning)
	}
}

// distrusts reports whether revoking or replacing the version of ca makes verifiers reject ca.
func distrusts(r *command.Revoke, ca *lifecycle.CACert) bool {
	return (r.Distrust || r.Reason.IsCompromise()) && (r.Node == "" || r.Node == ca.Node || ca.Shared() && r.Reason.IsCompromise() && !r.KeepShared)
}
