package authority

import (
	"context"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
)

// Level says how far an accepted request has come.
type Level string

const (
	Committed Level = "committed"
	Approved  Level = "approved"  // it has all approvals it needs, and was executed
	Prepared  Level = "prepared"  // every instance that the policy requires is ready
	Published Level = "published" // the public keys are in the trust set
	Activated Level = "active"
	Fenced    Level = "fenced"    // no correct node releases a signature with the right that ended
	Settled   Level = "settled"   // and no Chancery client accepts one that was on its way at that time
	Destroyed Level = "destroyed" // every private key of the version is erased, with evidence
	Confirmed Level = "confirmed" // every required consumer has dropped the old versions and loaded the new one
	Tested    Level = "tested"    // the running services of all required consumers have rejected a sample
)

// AllLevels lists all levels.
var AllLevels = []Level{Committed, Approved, Prepared, Published, Activated, Fenced, Settled, Destroyed, Confirmed, Tested}

// Levels returns the levels that a command of a kind can reach, in order. Most commands are
// complete with their log entry and have only the first.
func Levels(k command.Kind) []Level {
	switch access.EndOf(k) {
	case access.Signing:
		return []Level{Committed, Prepared, Published, Activated}
	case access.Replaced:
		return []Level{Committed, Fenced, Settled, Published, Activated, Confirmed}
	case access.Erased:
		return []Level{Committed, Destroyed}
	case access.Fenced:
		return []Level{Committed, Fenced, Settled}
	}
	return []Level{Committed}
}

// LevelsOf returns the levels of one accepted command. A command that ended no right, such
// as a policy that only became wider, has no fence and only the first level.
func LevelsOf(v *state.View, k command.Kind, o state.Outcome) []Level {
	levels := Levels(k)
	if CanEndRights(k) && k != command.KindReplace && FenceOf(v, o) == nil {
		return levels[:1]
	}
	return levels
}

// Progress says how far a version has come. A time is 0 while its level is not reached.
// Ended is set if the version cannot reach another level.
type Progress struct {
	PreparedAt  lifecycle.Instant
	PublishedAt lifecycle.Instant
	ActiveAt    lifecycle.Instant
	DestroyedAt lifecycle.Instant
	Ended       bool
}

// ProgressOf returns the progress of a version. One that does not exist has ended.
func ProgressOf(v *state.View, key lifecycle.KeyID, number uint64) Progress {
	k, ver := v.Key(key), v.Version(key, number)
	if k == nil || ver == nil {
		return Progress{Ended: true}
	}
	p := Progress{PublishedAt: ver.PublishedAt, ActiveAt: ver.ActivatedAt}
	planned, ready, erased := 0, 0, 0
	var readyAt, erasedAt lifecycle.Instant
	for _, i := range v.Instances(key, number) {
		planned++
		if i.ReadyAt != 0 {
			ready, readyAt = ready+1, max(readyAt, i.ReadyAt)
		}
		if i.IsErased() {
			erased, erasedAt = erased+1, max(erasedAt, i.ErasedAt)
		}
	}
	need := planned
	if k.Policy.MinReady > 0 {
		need = min(need, k.Policy.MinReady)
	}
	switch {
	case ver.PublishedAt != 0:
		p.PreparedAt = min(max(readyAt, 1), ver.PublishedAt)
	case planned > 0 && ready >= need:
		p.PreparedAt = readyAt
	}
	if ver.State == lifecycle.Destroyed {
		p.DestroyedAt = ver.SinceAt
	} else if ver.State == lifecycle.Compromised && planned > 0 && erased == planned {
		p.DestroyedAt = erasedAt
	}
	switch ver.State {
	case lifecycle.Deactivated, lifecycle.Compromised:
		p.Ended = ver.DestroyAt == 0 && !ver.Erasing
	case lifecycle.Destroyed:
		p.Ended = true
	}
	return p
}

// At returns when a level was reached, 0 if not yet. The operation itself has the time of
// Committed.
func (p Progress) At(l Level) lifecycle.Instant {
	switch l {
	case Prepared:
		return p.PreparedAt
	case Published:
		return p.PublishedAt
	case Activated:
		return p.ActiveAt
	case Destroyed:
		return p.DestroyedAt
	}
	return 0
}

// Reached reports whether a request has reached the level, without waiting.
func (s *Service) Reached(o state.Outcome, l Level) (v *state.View, reached bool) {
	v = s.ledger.View()
	reached, _ = levelReached(v, o, l)
	return v, reached
}

// Await waits until a request has reached the level, can no longer reach it, or ctx ends.
// It returns the last View it looked at. It works on every node, because levels depend only
// on the replicated state.
func (s *Service) Await(ctx context.Context, o state.Outcome, l Level) (v *state.View, reached bool) {
	defer requesttime.Begin(ctx, requesttime.Excluded).End()
	for {
		v = s.ledger.View()
		done, over := levelReached(v, o, l)
		if done || over {
			return v, done
		}
		select {
		case <-ctx.Done():
			return v, false
		case <-s.ledger.Changed(v.Position().Index):
		}
	}
}

// levelReached reports whether the level is reached, and whether waiting is over without it.
func levelReached(v *state.View, o state.Outcome, l Level) (reached, over bool) {
	if p := ProposalOf(v, o); p != nil {
		if p.Status != lifecycle.ProposalExecuted {
			return false, p.Status.Ended() || l != Approved // approvals take hours: only callers that ask for Approved wait
		}
		o = Executed(p)
	}
	switch l {
	case "", Committed, Approved:
		return true, false
	case Fenced, Settled:
		f := FenceOf(v, o)
		if f == nil { // it ended no right, or this node has not applied the entry yet
			return v.Position().Index >= o.Index, false
		}
		return fenceAt(f, l) != 0, false
	}
	if len(o.Versions) == 0 {
		return true, false
	}
	number := o.Versions[len(o.Versions)-1]
	p := ProgressOf(v, o.Key, number)
	// If the View does not have the version yet, this node is behind, and the version has
	// not ended.
	over = p.Ended && v.Version(o.Key, number) != nil
	if v.Abandoned(o.Key, number, o.Index) != "" {
		return false, true
	}
	if l == Confirmed {
		return ConfirmationOf(v, o).At != 0, over && p.ActiveAt == 0
	}
	return p.At(l) != 0, over
}

// fenceAt returns when a fence reached a level, 0 if not yet.
func fenceAt(f *lifecycle.Fence, l Level) lifecycle.Instant {
	if l == Settled {
		return f.SettledAt
	}
	return f.FencedAt
}
