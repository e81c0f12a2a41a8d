package backup

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// LostLifts returns the releases and resumptions whose hold or suspension still applies in v, the
// state after the plan. Evidence never restores trust, so only an admin can repeat them.
func (e *Evidence) LostLifts(v *state.View) (lost []Manual, err error) {
	proven := e.Proven
	all := slices.Concat(proven, e.Unproven)
	withdrawals := map[string][]*lifecycle.Withdrawal{}
	for _, w := range all {
		if r := w.Record; !r.Kind.Lifts() {
			withdrawals[r.Target()] = append(withdrawals[r.Target()], r)
		}
	}
	listed := map[string]bool{}
	for i, w := range all {
		lift, target := w.Record, w.Record.Target()
		outlasts := func(r *lifecycle.Withdrawal) bool { return !r.LiftedBy(lift) }
		if !lift.Kind.Lifts() || listed[target] || slices.ContainsFunc(withdrawals[target], outlasts) {
			continue
		}
		why, err := stillBlocked(v, lift)
		if err != nil {
			return nil, err
		}
		if why == "" {
			continue
		}
		if i >= len(proven) {
			why += ", and this evidence cannot be authenticated"
		}
		next := *lift
		if version := v.WithdrawnVersion(lift); version != nil { // it may have another number here
			next.Key, next.Version = version.Key, version.Number
		}
		listed[target] = true
		lost = append(lost, Manual{Withdrawal: w, Why: why, Next: "chancery " + nextCommand(&next)})
	}
	return lost, nil
}

// stillBlocked describes the hold or suspension that lift ended, or returns "" if v does not have it.
func stillBlocked(v *state.View, lift *lifecycle.Withdrawal) (string, error) {
	switch lift.Kind {
	case lifecycle.VersionResumed:
		if version := v.WithdrawnVersion(lift); version != nil && version.State == lifecycle.Suspended && version.SinceAt <= lift.At {
			return "the version is suspended again", nil
		}
	case lifecycle.CertificateReleased:
		r, err := findRevocation(v, lift.Certificate.ID)
		if err != nil {
			return "", err
		}
		if r != nil && r.Reason == lifecycle.CertificateHold && r.At <= lift.At {
			return "the certificate is on hold again", nil
		}
	}
	return "", nil
}

func findRevocation(v *state.View, id lifecycle.UntrackedID) (*lifecycle.CertRevocation, error) {
	serial, _ := lifecycle.SerialOf(id.Serial.Bytes()) // no row has the zero serial
	row, err := v.Certificate(serial)
	if err != nil {
		return nil, err
	}
	if row != nil && (id.KID == "" || id.KID == row.IssuerKID) {
		return row.Revocation, nil
	}
	untracked, err := v.Untracked(id)
	if err != nil || untracked == nil {
		return nil, err
	}
	return &untracked.CertRevocation, nil
}
