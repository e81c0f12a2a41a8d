package lostentries

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Plan describes how the cluster regains the withdrawals of a History.
type Plan struct {
	Missing  []*lifecycle.Withdrawal
	Commands []command.Body
	Review   []string // what Commands leave for an admin to do
}

// Plan compares the history of node with v. Like a recovery, it only suspends on the evidence of a
// node that is not trusted.
func (h History) Plan(v *state.View, node *lifecycle.Node, head command.Header) (p Plan, err error) {
	var all []backup.Withdrawal
	for _, w := range h.Records {
		if known, err := v.HasWithdrawal(w); err != nil {
			return Plan{}, err
		} else if !known && !w.Kind.Lifts() {
			p.Missing = append(p.Missing, w)
			if w.Kind == lifecycle.ProfileNarrowed && pki.Builtin(w.Name) != nil && v.Profile(w.Name) == nil {
				// The state machine does not know the built-in profile and would mark the record as
				// reapplied. A record without an index is not marked, so a retry finds it again.
				w = new(*w)
				w.Index = 0
			}
		}
		all = append(all, backup.Withdrawal{Record: w, Epoch: w.Epoch, File: "the log of " + node.Name, By: node.Name, Signer: node.ID})
	}
	evidence := backup.Evidence{Proven: all}
	if !node.Trusted() {
		evidence = backup.Evidence{Unproven: all}
		p.Review = []string{fmt.Sprintf("%s is %s, so its revocations are applied only as suspensions and holds", node.Name, node.Status)}
	}
	trial, err := state.NewTrial(v)
	if err != nil {
		return Plan{}, err
	}
	planned, err := evidence.Plan(trial, head)
	if err != nil {
		return Plan{}, err
	}
	for _, m := range planned.Manual {
		p.Review = append(p.Review, fmt.Sprintf("%s: %s. Next: %s", m.Record, m.Why, m.Next))
	}
	if !node.Trusted() { // numbers can never be lowered again
		planned.CRLs, h.CRLs, h.Sequence = nil, nil, 0
	}
	if v.HasUsableJoinToken() { // a lost entry may have used it
		p.Commands = append(p.Commands, &command.RecordLostVersions{DropJoinTokens: true})
	}
	// These precede the withdrawals: a retry would not plan them again, and the next CRL must not reuse a number.
	for part := range slices.Chunk(append(planned.CRLs, h.CRLs...), command.MaxListItems) {
		p.Commands = append(p.Commands, &command.RecordLostVersions{CRLs: part})
	}
	for part := range slices.Chunk(planned.Lost, command.MaxListItems) {
		p.Commands = append(p.Commands, &command.RecordLostVersions{Versions: part})
	}
	for part := range slices.Chunk(planned.Compromised, command.MaxListItems) {
		p.Commands = append(p.Commands, &command.RecordLostVersions{Compromised: part})
	}
	p.Commands = append(p.Commands, planned.Commands...)
	// This comes last, because a consumer keeps the lost KRL entries until it sees a higher version.
	if h.Sequence != 0 {
		p.Commands = append(p.Commands, &command.RecordLostVersions{Sequence: h.Sequence})
	}
	return p, nil
}
