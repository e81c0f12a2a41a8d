package health

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A revocation from before format 10 covered no series of renewals. An upgrade revokes nothing by itself,
// because a survivor may be in use, so the status lists them.

// codeRenewalsSurvive is a problem after a compromise, and otherwise a notice.
const codeRenewalsSurvive Code = "renewals_survive_revocation"

const (
	// maxSearchedWithdrawals bounds the work of one status. The next one continues the search.
	maxSearchedWithdrawals = 50_000

	maxSerialsInHint = 20
)

// A survivorSearch remembers which revocations have survivors, so that each of the others is read only
// once. Only a survivor can obtain another one.
type survivorSearch struct {
	mu      sync.Mutex // held during a search, so that concurrent requests do not repeat it
	epoch   uint64
	after   uint64 // the last log entry that was searched
	revoked []lifecycle.Serial
}

// survivors are the valid certificates that the revocations of one issuer for one reason and date would cover today.
type survivors struct {
	issuer         lifecycle.KeyID
	reason         lifecycle.Reason
	invalidSince   lifecycle.Instant
	revoked, valid []string
}

// update returns the survivors, and whether it has searched all revocations.
func (s *survivorSearch) update(v *state.View) (found []*survivors, complete bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if epoch := v.Position().Epoch; s.epoch != epoch {
		s.epoch, s.after, s.revoked = epoch, 0, nil
	}
	candidates, after, complete, err := revocationsBeforeFormat10(v, s.after)
	if err != nil {
		return nil, false, err
	}
	candidates = slices.Concat(s.revoked, candidates)
	slices.SortFunc(candidates, func(a, b lifecycle.Serial) int { return slices.Compare(a[:], b[:]) })
	all, err := v.Survivors(slices.Compact(candidates))
	if err != nil {
		return nil, false, err
	}
	if v.Position().Index >= s.after { // an older state lacks some of the revocations
		s.after, s.revoked = after, nil
		for _, one := range all {
			s.revoked = append(s.revoked, one.Revoked.Serial)
		}
	}
	return groupSurvivors(all), complete, nil
}

// revocationsBeforeFormat10 returns the certificates that were revoked after a log entry, and before the
// format was raised. last is the entry up to which it has read.
func revocationsBeforeFormat10(v *state.View, after uint64) (serials []lifecycle.Serial, last uint64, complete bool, err error) {
	cluster := v.Cluster()
	raised := cluster.Format >= command.Format10
	last, complete = after, true
	read := 0
	err = v.Withdrawals(after, func(index uint64, w *lifecycle.Withdrawal) bool {
		// A restore raises the format first, and then reapplies older revocations.
		if raised && w.At > cluster.Format10At.Add(lifecycle.Day) {
			return false
		}
		if read++; read > maxSearchedWithdrawals && index != last {
			complete = false
			return false
		}
		last = index
		if w.Kind != lifecycle.CertificateRevoked || w.Reason == lifecycle.Superseded || (raised && w.At > cluster.Format10At) {
			return true
		}
		if serial, ours := lifecycle.SerialOf(w.Certificate.ID.Serial.Bytes()); ours {
			serials = append(serials, serial)
		}
		return true
	})
	if errors.Is(err, state.ErrArchiveUnavailable) { // only revocations from before format 5 are missing
		err = nil
	}
	return serials, last, complete, err
}

func groupSurvivors(all []state.Survivors) (groups []*survivors) {
	listed := map[lifecycle.Serial]bool{}
	for _, one := range all {
		issuer, reason := one.Revoked.Issuer, one.Revoked.Revocation.Reason
		var since lifecycle.Instant
		if reason == lifecycle.KeyCompromise {
			since = one.Revoked.Revocation.InvalidityAt
		}
		at := slices.IndexFunc(groups, func(g *survivors) bool { return g.issuer == issuer && g.reason == reason && g.invalidSince == since })
		if at < 0 {
			at = len(groups)
			groups = append(groups, &survivors{issuer: issuer, reason: reason, invalidSince: since})
		}
		group := groups[at]
		group.revoked = append(group.revoked, one.Revoked.Serial.String())
		for _, serial := range one.Valid {
			if !listed[serial] {
				listed[serial] = true
				group.valid = append(group.valid, serial.String())
			}
		}
	}
	return slices.DeleteFunc(groups, func(g *survivors) bool { return len(g.valid) == 0 })
}

// survivingRenewals reports the survivors of earlier revocations.
func (c Cluster) survivingRenewals() (problems, notices []Finding) {
	cluster := c.View.Cluster()
	if cluster == nil || (cluster.Format >= command.Format10 && cluster.Format10At == 0) {
		return nil, nil
	}
	search := new(survivorSearch)
	if c.Lists != nil {
		search = &c.Lists.survivors
	}
	found, complete, err := search.update(c.View)
	switch {
	case err != nil:
		problems = append(problems, Finding{Topic: AboutCluster, Problem: Problem{Code: codeRenewalsSurvive, Hint: "check this node's disk",
			Message: "cannot tell whether renewals have survived earlier revocations: " + err.Error()}})
	case !complete:
		notices = append(notices, Finding{Topic: AboutCluster, Problem: Problem{Code: codeRenewalsSurvive, Hint: "run chancery status again",
			Message: "the search for renewals that have survived earlier revocations is not finished"}})
	}
	for _, s := range found {
		if f := s.finding(cluster.Format); s.reason == lifecycle.KeyCompromise {
			problems = append(problems, f)
		} else {
			notices = append(notices, f)
		}
	}
	return problems, notices
}

func (s *survivors) finding(format uint64) Finding {
	return Finding{Topic: AboutKey, Subject: string(s.issuer), Problem: Problem{Code: codeRenewalsSurvive, Hint: s.command(format),
		Message: fmt.Sprintf("certificates of %s were revoked for %s without their series of renewals; still valid (%d): %s",
			s.issuer, s.reason, len(s.valid), firstSerials(s.valid))}}
}

// command returns the command that revokes the survivors, or the first of them.
func (s *survivors) command(format uint64) string {
	if format < command.Format10 {
		reason := s.reason
		if reason.IsCompromise() { // their keys were not reported
			reason = lifecycle.CessationOfOperation
		}
		return fmt.Sprintf("chancery cert revoke %s --reason %s", firstSerials(s.valid), reason)
	}
	// Repeating the revocation covers exactly the survivors. Revoking one of them would cover its whole series.
	repeat := fmt.Sprintf("chancery cert revoke %s --reason %s", firstSerials(s.revoked), s.reason)
	if s.invalidSince != 0 {
		repeat += " --invalid-since " + s.invalidSince.String()
	}
	return repeat
}

func firstSerials(serials []string) string {
	return strings.Join(serials[:min(len(serials), maxSerialsInHint)], " ")
}
