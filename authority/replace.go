package authority

import (
	"context"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// ReplaceSpec says which versions of a key to revoke and replace in an emergency. The same
// log entry makes the next version.
type ReplaceSpec struct {
	Key              string
	Versions         []uint64 // empty = all
	Reason           string
	CompromisedSince lifecycle.Instant
	Comment          string
	Distrust         bool
}

// sameIncidentWindow is how long after a replacement another one without a version is taken
// for a second report of the same incident. It would revoke the new keys.
const sameIncidentWindow = lifecycle.Day

// Replace revokes versions and makes a new one in a single entry. The rest follows without
// further requests: the fence, and a new key pair on each reachable node, published and
// active at once.
func (s *Service) Replace(ctx context.Context, req Request, spec ReplaceSpec) (Result, error) {
	reason, err := lifecycle.ParseReason(spec.Reason)
	if err != nil {
		return Result{}, Refuse(state.Invalid, "", "%v", err)
	}
	if reason == lifecycle.CertificateHold {
		return Result{}, Refuse(state.Invalid, "chancery key suspend "+spec.Key, "a hold can be taken back and a replacement cannot: suspend the key, or choose another reason")
	}
	if spec.CompromisedSince, err = s.checkPastTime("compromised_since", spec.CompromisedSince); err != nil {
		return Result{}, err
	}
	spec.CompromisedSince = req.SignedTime(spec.CompromisedSince)
	var warnings []string
	r, err := s.change(ctx, req.of("key.replace"), permission.KeyReplace, lifecycle.KeyID(spec.Key), func(v *state.View) (command.Body, []command.RowRef, error) {
		k, err := findVersions(v, spec.Key, spec.Versions)
		if err != nil {
			return nil, nil, err
		}
		if err := s.checkNotReplaced(v, k, spec); err != nil {
			return nil, nil, err
		}
		k = v.KeyForReplacement(k)
		if err := checkHolder(v, k, reason); err != nil {
			return nil, nil, err
		}
		intents, err := s.intents(v, k.PlacedOn)
		if err != nil {
			return nil, nil, err
		}
		warnings = successorWarnings(v, k, intents)
		// Like a revocation it depends on no row of the key: it ends the versions in whatever state
		// they are. Apply only checks that the number of the new version is free.
		return &command.Replace{Key: k.ID, Versions: spec.Versions, Version: k.Newest + 1, Instances: intents, Reason: reason,
			CompromisedSince: spec.CompromisedSince, Comment: spec.Comment, Distrust: spec.Distrust}, nil, nil
	})
	if err == nil && (reason.IsCompromise() || spec.Distrust) {
		warnings = slices.Concat(warnings, importedCertificateWarnings(s.View(), r.Outcome), unknownCertificateWarnings(s.View(), r.Outcome))
	}
	r.Warnings = warnings
	return r, err
}

// checkNotReplaced refuses a second replacement for the same incident. To replace the new
// version as well, the caller has to name it.
func (s *Service) checkNotReplaced(v *state.View, k *lifecycle.Key, spec ReplaceSpec) error {
	last := v.Version(k.ID, k.Newest)
	if last == nil || !last.Emergency || len(spec.Versions) > 0 || s.Now() >= last.Created.At.Add(sameIncidentWindow) {
		return nil
	}
	switch last.State {
	case lifecycle.PreActivation, lifecycle.Active, lifecycle.Suspended:
		return Refuse(state.AlreadyReplaced, fmt.Sprintf("chancery key replace %s --emergency --version %d --reason %s", k.ID, last.Number, spec.Reason),
			"%s was replaced at %s by %s (request %s): version %d is %s and was left alone; name it if it is compromised too",
			k.ID, last.Created.At, last.Created.By, last.Created.RequestID, last.Number, last.State)
	}
	return nil
}

// checkHolder refuses to replace a singleton key whose node cannot make a new one. Revoking
// it without a successor is a separate decision.
func checkHolder(v *state.View, k *lifecycle.Key, reason lifecycle.Reason) error {
	if k.Custody != lifecycle.Singleton {
		return nil
	}
	n := v.Node(k.Node)
	if n != nil && n.Signs() {
		return nil
	}
	name, is := k.Node.Short(), string(lifecycle.Removed)
	if n != nil {
		name, is = n.Name, string(n.Status)
	}
	if is == string(lifecycle.Member) {
		is = "no signer"
	}
	readmit := ""
	if is == string(lifecycle.Quarantined) {
		readmit = fmt.Sprintf("if %s may be trusted: chancery node quarantine %s --release; if not: ", name, name)
	}
	return Refuse(state.NotReady, fmt.Sprintf("%schancery key revoke %s --reason %s, then make a key of another name on a node that signs: chancery key create NAME --custody singleton --node NODE", readmit, k.ID, reason),
		"nothing was changed: %s is held by node %s alone, which is %s and can make no new version", k.ID, name, is)
}

// ReplacedVersions returns the versions that a replacement ended, and the one that it made.
func ReplacedVersions(o state.Outcome) (old []uint64, made uint64) {
	last := len(o.Versions) - 1
	if last < 0 {
		return nil, 0
	}
	return o.Versions[:last:last], o.Versions[last]
}

// Confirmation says which verifiers have followed a replacement. Nothing waits for them. It
// tells operators whom to call.
type Confirmation struct {
	At       lifecycle.Instant      // when the last required consumer followed; 0 = some have not
	Missing  []state.ConsumerStatus // required consumers that have not loaded the new version, or still have an old one
	Trusting []state.ConsumerStatus // consumers of any class that may still accept signatures of an old version
}

// ConfirmationOf returns the confirmation of a replacement, by the log's clock.
func ConfirmationOf(v *state.View, o state.Outcome) Confirmation {
	old, made := ReplacedVersions(o)
	now := v.Clock()
	c := Confirmation{Trusting: v.Holdouts(v.RevokedVersions(o.Key, old), now)}
	ver := v.Version(o.Key, made)
	if ver == nil || ver.PublishedAt == 0 {
		return c
	}
	for _, h := range c.Trusting {
		if h.Consumer.Class == lifecycle.Required {
			c.Missing = append(c.Missing, h)
		}
	}
	for _, h := range v.MissingConsumers(o.Key, lifecycle.GateActivate, made, now) {
		if ver.InTrustSet() && !slices.ContainsFunc(c.Missing, func(m state.ConsumerStatus) bool { return m.Consumer.Name == h.Consumer.Name }) {
			c.Missing = append(c.Missing, h)
		}
	}
	if len(c.Missing) > 0 {
		return c
	}
	c.At = ver.PublishedAt
	for _, m := range v.Verifiers(v.RevokedVersions(o.Key, old), now) {
		if m.Consumer.Class == lifecycle.Required {
			c.At = max(c.At, v.ExcusedAt(m))
		}
	}
	for _, r := range v.RequiredOf(o.Key, lifecycle.GateActivate, made, now) {
		for _, conf := range v.ConfirmationsOf(r.Consumer.Name, o.Key) {
			if conf.Standing(now) && conf.Report != nil { // its lists or probe may have followed later than its keys
				c.At = max(c.At, conf.At)
			} else if conf.Standing(now) {
				c.At = max(c.At, conf.FirstAt)
			}
		}
	}
	return c
}
