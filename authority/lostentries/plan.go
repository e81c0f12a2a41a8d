package lostentries

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/backup"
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
		all = append(all, backup.Withdrawal{Record: w, Epoch: w.Epoch, File: "the log of " + node.Name, By: node.Name, Signer: node.ID})
		if known, err := v.HasWithdrawal(w); err != nil {
			return Plan{}, err
		} else if !known && !w.Kind.Lifts() {
			p.Missing = append(p.Missing, w)
		}
	}
	if v.Cluster().Format < command.Format5 { // raising it prevents a downgrade, so an admin must decide
		if len(p.Missing)+len(h.CRLs) > 0 {
			p.Review = []string{"nothing can be reapplied in this state format: run chancery cluster raise-format, then retry"}
		}
		return p, nil
	}
	evidence := backup.Evidence{Proven: all}
	if node.Distrusted() {
		evidence, h.CRLs = backup.Evidence{Unproven: all}, nil
		p.Review = []string{node.Name + " is quarantined, so its revocations are applied only as suspensions and holds"}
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
	// These come first: a retry would not plan them again, and the next CRL must not reuse a number.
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
	return p, nil
}
