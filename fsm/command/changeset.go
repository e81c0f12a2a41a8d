package command

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Limits of change sets, each with its reason.
const (
	MaxSetChanges = MaxListItems      // parts and later changes of one set
	MaxOpenParts  = 4 * MaxSetChanges // at the same time; every node has them in memory
)

// OpenChangeSet opens one proposal for several changes of its requester, so that each approver signs once.
// From Format 10 on.
type OpenChangeSet struct {
	ID string `cbor:"1,keyasint"` // random, chosen by the proposer

	// Parts are proposals that were opened with OpenProposal.Part, in the order in which to execute them.
	Parts []string `cbor:"2,keyasint"`

	// Later are changes that cannot be planned before the parts are executed. They are never executed as
	// they stand here: the requester sends each of them again, and the set's approvals then count for it.
	Later []Plan `cbor:"3,keyasint,omitempty"`

	Reason    string            `cbor:"4,keyasint"`
	ExpiresAt lifecycle.Instant `cbor:"5,keyasint"`
}

// Kind implements Body.
func (*OpenChangeSet) Kind() Kind { return KindOpenChangeSet }

// Check implements Body. A later change lacks what the leader plans, so only its text is validated.
func (c *OpenChangeSet) Check() error {
	if err := cmp.Or(lifecycle.CheckProposalID(c.ID), text("reason", c.Reason, true), count("changes", len(c.Parts)+len(c.Later), MaxSetChanges)); err != nil {
		return err
	}
	if c.ExpiresAt <= 0 || c.ExpiresAt > MaxInstant {
		return fmt.Errorf("expires_at %s is no wall time", c.ExpiresAt)
	}
	if len(c.Parts) == 0 {
		return fmt.Errorf("a change set requires at least one part")
	}
	if len(slices.Compact(slices.Sorted(slices.Values(c.Parts)))) != len(c.Parts) {
		return fmt.Errorf("a change set lists a part twice")
	}
	for _, id := range c.Parts {
		if err := lifecycle.CheckProposalID(id); err != nil {
			return err
		}
	}
	for _, plan := range c.Later {
		body, err := plan.Open()
		if err != nil {
			return err
		}
		if err := printable("a later change", strings.Join(RequestedLines(body), " ")); err != nil {
			return err
		}
	}
	return nil
}

func (c *OpenChangeSet) statement(in *intentLines) {
	in.texts("part", c.Parts)
	for _, plan := range c.Later {
		in.text("later", plan.Kind.String()+" "+sha256Hex(plan.Body))
	}
}

// RequestedLines returns the lines of IntentOf without those that the leader chooses: the nodes that
// first hold a shared key, which the lines "later-holder" limit, and the date of a reminder.
func RequestedLines(b Body) []string {
	_, _, lines, _ := IntentOf(b)
	return WithoutPlannedLines(lines)
}

// WithoutPlannedLines returns the RequestedLines of an intent.
func WithoutPlannedLines(intent []string) []string {
	return slices.DeleteFunc(slices.Clone(intent), func(line string) bool {
		return strings.HasPrefix(line, "holder: ") || strings.HasPrefix(line, "confirm-by: ")
	})
}

// OmittedLinesPrefix starts the line that replaces the intent in the statement of a large change set. The
// statement's digest still covers the intent.
const OmittedLinesPrefix = "omitted-lines: "
