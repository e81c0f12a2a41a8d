package authority

import (
	"context"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// Requests about the rotation plan of a key. Package rotation makes the plan.

// PauseRotation pauses the rotation plan of a key.
func (s *Service) PauseRotation(ctx context.Context, req Request, key, reason string) (Result, error) {
	if reason == "" {
		return Result{}, Refuse(state.Invalid, "--reason 'a verifier is down'", "a pause needs a reason: whoever finds the plan paused must know what to wait for")
	}
	return s.changeKey(ctx, req, permission.KeyRotate, key, func(_ *state.View, k *lifecycle.Key) (command.Body, error) {
		return &command.PauseRotation{Key: k.ID, Reason: reason}, nil
	})
}

// ResumeRotation continues a paused rotation plan.
func (s *Service) ResumeRotation(ctx context.Context, req Request, key, comment string) (Result, error) {
	return s.changeKey(ctx, req, permission.KeyRotate, key, func(_ *state.View, k *lifecycle.Key) (command.Body, error) {
		return &command.ResumeRotation{Key: k.ID, Comment: comment}, nil
	})
}

// SkipSpec names the gate to skip. Version and Gate may be left out if only one version
// waits at a gate.
type SkipSpec struct {
	Key     string
	Version uint64
	Gate    string
	Comment string
}

// SkipGate lets a version pass a gate before its conditions are met.
func (s *Service) SkipGate(ctx context.Context, req Request, spec SkipSpec) (Result, error) {
	if spec.Comment == "" {
		return Result{}, Refuse(state.Invalid, "add --comment 'why'", "skipping a gate needs a comment: verifiers may not know the new key yet, or still need the old one")
	}
	if spec.Gate != "" {
		if _, err := lifecycle.ParseGate(spec.Gate); err != nil {
			return Result{}, Refuse(state.Invalid, "", "%v", err)
		}
	}
	return s.changeKey(ctx, req, permission.KeySkip, spec.Key, func(v *state.View, k *lifecycle.Key) (command.Body, error) {
		n, gate, err := resolveGate(v, k, spec)
		return &command.SkipGate{Key: k.ID, Version: n, Gate: gate, Comment: spec.Comment}, err
	})
}

// resolveGate finds the version and the gate if they are left out. A version that waits for
// activation comes before those that wait to leave the trust set.
func resolveGate(v *state.View, k *lifecycle.Key, spec SkipSpec) (uint64, lifecycle.Gate, error) {
	var before []*lifecycle.Version // versions at the gate withdraw
	for _, ver := range v.Versions(k.ID) {
		switch {
		case spec.Version != 0 && ver.Number != spec.Version:
			continue
		case ver.State == lifecycle.PreActivation && spec.Gate != string(lifecycle.GateWithdraw):
			return ver.Number, lifecycle.GateActivate, nil
		case ver.State == lifecycle.Deactivated && ver.InTrustSet() && spec.Gate != string(lifecycle.GateActivate):
			before = append(before, ver)
		}
	}
	switch {
	case spec.Version != 0 && spec.Gate != "": // Apply checks it
		_, err := findVersion(v, k, spec.Version)
		return spec.Version, lifecycle.Gate(spec.Gate), err
	case len(before) == 1:
		return before[0].Number, lifecycle.GateWithdraw, nil
	case len(before) > 1:
		return 0, "", Refuse(state.Invalid, "add --version", "versions %d to %d of %s stand before the gate %s", before[0].Number, before[len(before)-1].Number, k.ID, lifecycle.GateWithdraw)
	}
	return 0, "", Refuse(state.IllegalTransition, "chancery rotation show "+string(k.ID), "no version of %s stands before a gate", k.ID)
}

// RollBack abandons a version that waits for activation.
func (s *Service) RollBack(ctx context.Context, req Request, spec VersionSpec) (Result, error) {
	if spec.Comment == "" {
		return Result{}, Refuse(state.Invalid, "add --comment 'why'", "rolling a version back needs a comment: it is never used again")
	}
	return s.changeKey(ctx, req, permission.KeyRotate, spec.Key, func(v *state.View, k *lifecycle.Key) (command.Body, error) {
		n := spec.Version
		for _, ver := range v.Versions(k.ID) {
			if n == 0 && ver.State == lifecycle.PreActivation {
				n = ver.Number
			}
		}
		if n == 0 {
			return nil, Refuse(state.IllegalTransition, "chancery rotation show "+spec.Key, "no version of %s waits to be activated: there is nothing to roll back", k.ID)
		}
		_, err := findVersion(v, k, n)
		return &command.RollBack{Key: k.ID, Version: n, Comment: spec.Comment}, err
	})
}

// changeKey changes one key. Its row must not change meanwhile.
func (s *Service) changeKey(ctx context.Context, req Request, verb permission.Verb, key string, make func(*state.View, *lifecycle.Key) (command.Body, error)) (Result, error) {
	return s.change(ctx, req, verb, lifecycle.KeyID(key), func(v *state.View) (command.Body, []command.RowRef, error) {
		k, err := FindKey(v, key)
		if err != nil {
			return nil, nil, err
		}
		body, err := make(v, k)
		if err != nil {
			return nil, nil, err
		}
		return body, []command.RowRef{state.RefKey(k)}, nil
	})
}
