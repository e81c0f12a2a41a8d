package authority

import (
	"context"
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// VersionSpec names a version of a key. With Version 0 the only version that the command
// can apply to is meant.
type VersionSpec struct {
	Key     string
	Version uint64
	Comment string
	Early   bool // activate: skip the publication lead; Comment says why
}

// selectVersion finds the version that a command means if none is named: the newest one in
// a state that allows the command, if it is the only one.
func selectVersion(v *state.View, spec VersionSpec, verb lifecycle.Verb, in ...lifecycle.State) (*lifecycle.Key, *lifecycle.Version, error) {
	k, err := FindKey(v, spec.Key)
	if err != nil {
		return nil, nil, err
	}
	if spec.Version != 0 {
		ver, err := findVersion(v, k, spec.Version)
		return k, ver, err
	}
	var found *lifecycle.Version
	for _, ver := range v.Versions(k.ID) {
		for _, s := range in {
			if ver.State != s {
				continue
			}
			if found != nil {
				return nil, nil, Refuse(state.Invalid, fmt.Sprintf("add --version %d or --version %d", found.Number, ver.Number), "several versions of %s could be meant", k.ID)
			}
			found = ver
		}
	}
	if found == nil {
		return nil, nil, Refuse(state.IllegalTransition, "chancery key versions "+spec.Key, "key %s has no version to %s", k.ID, verb)
	}
	return k, found, nil
}

func findVersion(v *state.View, k *lifecycle.Key, number uint64) (*lifecycle.Version, error) {
	if ver := v.Version(k.ID, number); ver != nil {
		return ver, nil
	}
	return nil, Refuse(state.VersionNotFound, "chancery key versions "+string(k.ID), "key %s has no version %d; its newest is %d", k.ID, number, k.Newest)
}

func (s *Service) moveVersion(ctx context.Context, req Request, spec VersionSpec, may permission.Verb, verb lifecycle.Verb,
	make func(k *lifecycle.Key, ver *lifecycle.Version) command.Body, in ...lifecycle.State) (Result, error) {
	return s.change(ctx, req, may, lifecycle.KeyID(spec.Key), func(v *state.View) (command.Body, []command.RowRef, error) {
		k, ver, err := selectVersion(v, spec, verb, in...)
		if err != nil {
			return nil, nil, err
		}
		return make(k, ver), []command.RowRef{state.RefKey(k), state.RefVersion(ver)}, nil
	})
}

// ActivateVersion makes a published version the active one.
func (s *Service) ActivateVersion(ctx context.Context, req Request, spec VersionSpec) (Result, error) {
	if spec.Early && spec.Comment == "" {
		return Result{}, Refuse(state.Invalid, "add --comment 'why'", "activating before the lead has passed needs a comment: verifiers may not know the key yet")
	}
	return s.moveVersion(ctx, req, spec, permission.KeyActivate, lifecycle.Activate, func(k *lifecycle.Key, ver *lifecycle.Version) command.Body {
		return &command.ActivateVersion{Key: k.ID, Version: ver.Number, Early: spec.Early, Comment: spec.Comment}
	}, lifecycle.PreActivation)
}

// SuspendVersion stops a version from signing until it is resumed.
func (s *Service) SuspendVersion(ctx context.Context, req Request, spec VersionSpec) (Result, error) {
	return s.moveVersion(ctx, req.of("key.suspend"), spec, permission.KeySuspend, lifecycle.Suspend, func(k *lifecycle.Key, ver *lifecycle.Version) command.Body {
		return &command.SuspendVersion{Key: k.ID, Version: ver.Number, Comment: spec.Comment}
	}, lifecycle.Active)
}

// ResumeVersion ends a suspension.
func (s *Service) ResumeVersion(ctx context.Context, req Request, spec VersionSpec) (Result, error) {
	return s.moveVersion(ctx, req, spec, permission.KeyResume, lifecycle.Resume, func(k *lifecycle.Key, ver *lifecycle.Version) command.Body {
		return &command.ResumeVersion{Key: k.ID, Version: ver.Number, Comment: spec.Comment}
	}, lifecycle.Suspended)
}

// DeactivateVersion ends signing with a version for good.
func (s *Service) DeactivateVersion(ctx context.Context, req Request, spec VersionSpec) (Result, error) {
	return s.moveVersion(ctx, req.of("key.deactivate"), spec, permission.KeyDeactivate, lifecycle.Deactivate, func(k *lifecycle.Key, ver *lifecycle.Version) command.Body {
		return &command.DeactivateVersion{Key: k.ID, Version: ver.Number, Comment: spec.Comment}
	}, lifecycle.Active)
}

// DestroySpec schedules the erasure of a version's private keys, or cancels it.
type DestroySpec struct {
	VersionSpec
	Cancel bool
}

// DestroyVersion schedules, or cancels, a destruction.
func (s *Service) DestroyVersion(ctx context.Context, req Request, spec DestroySpec) (Result, error) {
	var warnings []string
	r, err := s.moveVersion(ctx, req, spec.VersionSpec, permission.KeyDestroy, lifecycle.Destroy, func(k *lifecycle.Key, ver *lifecycle.Version) command.Body {
		c := &command.ScheduleDestroy{Key: k.ID, Version: ver.Number, Cancel: spec.Cancel, Comment: spec.Comment}
		if !spec.Cancel {
			// Apply measures the wait from the cluster's time, which other entries advance until the commit.
			c.DestroyAt = max(s.Now(), s.View().Clock()).Add(k.Policy.DestroyWait + CommitSlack)
			warnings = unerasableCopies(s.View(), ver)
		}
		return c
	}, lifecycle.Deactivated, lifecycle.Compromised)
	r.Warnings = warnings
	return r, err
}

// RevokeSpec says what to revoke: a key, some of its versions, one instance, or one node's
// instances.
type RevokeSpec struct {
	Key              string
	Versions         []uint64
	Instance         string // kid, or at least 8 characters of it
	Node             string // name
	Reason           string
	CompromisedSince lifecycle.Instant
	Comment          string
	Distrust         bool

	KeepShared bool // see command.Revoke
}

// Revoke revokes versions or instances of a key.
func (s *Service) Revoke(ctx context.Context, req Request, spec RevokeSpec) (Result, error) {
	reason, err := lifecycle.ParseReason(spec.Reason)
	if err != nil {
		return Result{}, Refuse(state.Invalid, "", "%v", err)
	}
	if spec.CompromisedSince, err = s.checkPastTime("compromised_since", spec.CompromisedSince); err != nil {
		return Result{}, err
	}
	spec.CompromisedSince = req.SignedTime(spec.CompromisedSince)
	r, err := s.change(ctx, req.of("key.revoke"), permission.KeyRevoke, lifecycle.KeyID(spec.Key), func(v *state.View) (command.Body, []command.RowRef, error) {
		k, err := findVersions(v, spec.Key, spec.Versions)
		if err != nil {
			return nil, nil, err
		}
		c := &command.Revoke{Key: k.ID, Versions: spec.Versions, Reason: reason, CompromisedSince: spec.CompromisedSince, Comment: spec.Comment, Distrust: spec.Distrust}
		switch {
		case spec.Instance != "":
			i, err := FindInstance(v, k.ID, spec.Instance)
			if err != nil {
				return nil, nil, err
			}
			c.Node, c.Versions = i.Node, []uint64{i.Version}
			if v.Version(k.ID, i.Version).Shared != nil { // the kid is that of every copy
				c.Node = ""
			}
		case spec.Node != "":
			n, err := FindNode(v, spec.Node)
			if err != nil {
				return nil, nil, err
			}
			c.Node, c.KeepShared = n.ID, spec.KeepShared
		}
		// A revocation depends on no row, so no other change can delay it.
		return c, nil, nil
	})
	if err == nil && spec.Node == "" && (reason.IsCompromise() || spec.Distrust) {
		r.Warnings = importedCertificateWarnings(s.View(), r.Outcome)
	}
	if err == nil && (reason.IsCompromise() || spec.Distrust) {
		r.Warnings = append(r.Warnings, unknownCertificateWarnings(s.View(), r.Outcome)...)
	}
	return r, err
}

// importedCertificateWarnings lists the imported certificates that a revocation leaves valid.
func importedCertificateWarnings(v *state.View, o state.Outcome) (warnings []string) {
	for _, n := range o.Versions {
		ver := v.Version(o.Key, n)
		if ver == nil || ver.Shared == nil || len(ver.Shared.Chain) == 0 || v.Issuer(o.Key) != nil {
			continue
		}
		facts, _ := lifecycle.ReadCertificate(ver.Shared.Chain[0]) // Apply has parsed it
		warnings = append(warnings, fmt.Sprintf("this does not revoke the imported certificate of version %d: have its CA revoke serial %x", n, facts.Serial))
	}
	return warnings
}

// maxClockAhead is how far a caller's clock may be ahead of this node's.
const maxClockAhead = 5 * lifecycle.Minute

// checkPastTime refuses a time of compromise in the future: everything that the thief signs
// until then would count as signed before the compromise. It changes a time slightly ahead
// of this node's clock to now.
func (s *Service) checkPastTime(what string, at lifecycle.Instant) (lifecycle.Instant, error) {
	now := s.Now()
	if at > now.Add(maxClockAhead) {
		return 0, Refuse(state.Invalid, "", "%s %s lies in the future; it is %s", what, at, now)
	}
	return min(at, now), nil
}

// minPrefix is the length of the shortest accepted prefix of a kid.
const minPrefix = 8

// FindInstance finds an instance by its imported kid, its thumbprint or a prefix of that. With key ""
// it may belong to any key.
func FindInstance(v *state.View, key lifecycle.KeyID, kid string) (*lifecycle.Instance, error) {
	if kid = v.ResolveKID(key, kid); len(kid) < minPrefix {
		return nil, Refuse(state.Invalid, "", "the kid %q is too short: give at least %d characters", kid, minPrefix)
	}
	found := v.ByKID(kid)
	switch {
	case len(found) == 0:
		return nil, Refuse(state.InstanceNotFound, "", "no instance has the kid %s", kid)
	case len(found) > 1:
		return nil, Refuse(state.Invalid, "", "the kid prefix %s fits %d instances: give more characters", kid, len(found))
	case key != "" && found[0].Key != key:
		return nil, Refuse(state.InstanceNotFound, "", "the kid %s is an instance of %s, not of %s", kid, found[0].Key, key)
	}
	return found[0], nil
}
