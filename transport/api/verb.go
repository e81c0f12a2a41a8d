package api

import (
	"context"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(changing("key.activate", wire.PathActivate, "Make a published version the one that signs", onVersion((*authority.Service).ActivateVersion)))
	declare(changing("key.suspend", wire.PathSuspend, "Stop a version from signing until it is resumed", onVersion((*authority.Service).SuspendVersion)))
	declare(changing("key.resume", wire.PathResume, "End a suspension", onVersion((*authority.Service).ResumeVersion)))
	declare(changing("key.deactivate", wire.PathDeactivate, "End the signing life of a version", onVersion((*authority.Service).DeactivateVersion)))
	declare(changing("key.revoke", wire.PathRevoke, "Revoke a key, versions of it or one instance", (*call).revokeKey))
	declare(changing("key.destroy", wire.PathDestroy, "Erase the private keys of a version after the waiting period", (*call).destroyVersion))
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
