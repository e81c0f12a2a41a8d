package publish

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Answer is the status of a key for verifiers.
type Answer string

const (
	Good          Answer = "good"          // in the trust set; only from a fresh View
	Revoked       Answer = "revoked"       // compromised, destroyed or distrusted; final
	OnHold        Answer = "suspended"     // on hold, not to be trusted at present; only from a fresh View, because a hold can end
	Unknown       Answer = "unknown"       // never published, withdrawn, or of another cluster; only from a fresh View
	Indeterminate Answer = "indeterminate" // the state is too old for any other answer
)

// Status is the answer with its reasons. For a whole key it describes the version that signs
// or was the last to sign.
type Status struct {
	Answer           Answer
	Key              lifecycle.KeyID
	Version          uint64
	KID              string           // "" if the question was about a key
	Node             lifecycle.NodeID // the node that has the kid; "" if it is shared
	State            lifecycle.State  // of the version; 0 without one
	InTrustSet       bool
	Reason           lifecycle.Reason  // of the revocation, whatever the reason
	SinceAt          lifecycle.Instant // when the version entered State, or the kid was revoked
	CompromisedSince lifecycle.Instant
	Comment          string
}

// KIDStatus returns the status of one instance, given by its whole kid. fresh means that the
// View is as fresh as the caller requested.
func KIDStatus(view *state.View, kid string, fresh bool) Status {
	s := Status{Answer: absent(fresh), KID: kid}
	kid = view.ResolveKID("", kid)
	var i *lifecycle.Instance
	for _, found := range view.ByKID(kid) {
		if found.KID == kid {
			i = found
		}
	}
	if i == nil {
		return s
	}
	v := view.Version(i.Key, i.Version)
	s = versionStatus(v, fresh)
	s.KID, s.Node, s.InTrustSet = i.KID, i.Node, i.InTrustSet(v)
	if v.Shared != nil {
		s.Node = ""
	}
	switch {
	case s.Answer == Revoked:
		s.useEarlierRevocation(i.KIDRevocation(v))
	case i.Condition == lifecycle.InstanceBad:
		s.Answer = Revoked
		s.setRevocation(i.Revocation)
	case s.Answer == Good && !s.InTrustSet:
		s.Answer = absent(fresh)
	}
	return s
}

// KeyStatus returns the status of a key. fresh has the same meaning as in KIDStatus.
func KeyStatus(view *state.View, name lifecycle.KeyID, fresh bool) Status {
	k := view.Key(name)
	if k == nil {
		return Status{Answer: absent(fresh), Key: name}
	}
	var v *lifecycle.Version
	for _, candidate := range view.Versions(name) { // ascending
		if k.Active == 0 && (v == nil || candidate.ActivatedAt != 0 || v.ActivatedAt == 0) || candidate.Number == k.Active {
			v = candidate
		}
	}
	if v == nil {
		return Status{Answer: absent(fresh), Key: name}
	}
	return wholeVersionStatus(view, v, fresh)
}

// VersionStatus returns the status of one version of a key.
func VersionStatus(view *state.View, name lifecycle.KeyID, number uint64, fresh bool) Status {
	v := view.Version(name, number)
	if v == nil {
		return Status{Answer: absent(fresh), Key: name, Version: number}
	}
	return wholeVersionStatus(view, v, fresh)
}

// wholeVersionStatus is versionStatus, except that a version is revoked while all of its published key pairs are.
// That is final for each of them, but a node can still add another to the version.
func wholeVersionStatus(view *state.View, v *lifecycle.Version, fresh bool) Status {
	s := versionStatus(v, fresh)
	published := slices.DeleteFunc(view.PublicKeys(v), func(i *lifecycle.Instance) bool { return i.PublishedAt == 0 })
	unrevoked := func(i *lifecycle.Instance) bool { return i.Condition != lifecycle.InstanceBad }
	if s.Answer == Revoked || len(published) == 0 || slices.ContainsFunc(published, unrevoked) {
		return s
	}
	s.Answer, s.InTrustSet = Revoked, false
	s.setRevocation(published[0].Revocation)
	for _, i := range published[1:] {
		s.useEarlierRevocation(i.Revocation)
	}
	return s
}

// absent returns the answer for a key that is not trusted in the View. An old View may not
// know it yet.
func absent(fresh bool) Answer {
	if fresh {
		return Unknown
	}
	return Indeterminate
}

func versionStatus(v *lifecycle.Version, fresh bool) Status {
	s := Status{Key: v.Key, Version: v.Number, State: v.State, InTrustSet: v.InTrustSet(), SinceAt: v.SinceAt}
	s.setRevocation(v.Revocation)
	switch {
	case v.Distrusts():
		s.Answer = Revoked
	case fresh && v.State == lifecycle.Suspended:
		s.Answer = OnHold
	case fresh && s.InTrustSet:
		s.Answer = Good
	default:
		s.Answer = absent(fresh)
	}
	return s
}

func (s *Status) setRevocation(r *lifecycle.Revocation) {
	if r != nil {
		s.Reason, s.SinceAt, s.CompromisedSince, s.Comment = r.Reason, r.At, r.CompromisedSince, r.Comment
	}
}

// useEarlierRevocation uses the dates of the instance's own revocation if the instance was
// compromised before its version.
func (s *Status) useEarlierRevocation(r *lifecycle.Revocation) {
	if r == nil {
		return
	}
	if r.At < s.SinceAt || s.SinceAt == 0 {
		s.SinceAt, s.Reason, s.Comment = r.At, r.Reason, r.Comment
	}
	if r.CompromisedSince != 0 && (s.CompromisedSince == 0 || r.CompromisedSince < s.CompromisedSince) {
		s.CompromisedSince = r.CompromisedSince
	}
}
