package api

import (
	"context"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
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
		about[*command.Revoke]{preview: (*call).previewRevoke, progress: (*call).revoked,
			crls: func(t *crlTracker, h health.Cluster) publication { return caPublication(h, t.outcome) }}))
	declare(changing("key.destroy", wire.PathDestroy, "Erase the private keys of a version after the waiting period", (*call).destroyVersion,
		effects(func(p *planned, c *command.ScheduleDestroy) {
			if c.Cancel {
				p.say("the private keys of version [%d] of %s would be kept: their erasure would be cancelled", c.Version, c.Key)
			} else {
				p.say("the private keys of version [%d] of %s would be erased after the waiting period", c.Version, c.Key)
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
	r, err := c.Service.Revoke(c.r.Context(), req, spec)
	return c.operation(requested{key: c.name(), reason: in.Reason, since: in.CompromisedSince, comment: in.Comment}, r, err)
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
