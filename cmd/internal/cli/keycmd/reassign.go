package keycmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func newCmdKeyReassign() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "reassign",
		Summary: "hand all keys of one owner to another",
		Description: `
			Each key and issuer that you can read gets an ordinary policy change, with the same
			permissions and approval rules as 'chancery key policy set'. The command continues after a
			refusal. It exits with 1 if a change was refused, and otherwise with 6 if one awaits approval.
			You can run it again for the remaining keys. It warns about other spellings of the owner, such
			as another letter case, and leaves their keys unchanged.`,
		Examples: []string{"chancery key reassign --from carol@example.com --to platform@example.com --comment 'Carol has left'"},
		Flags: []cmdutil.Flag{
			cmdutil.Text("from", "select the keys whose owner is exactly `OWNER`").Required(),
			cmdutil.Text("to", "change their owner to `OWNER`").Required(),
			cmdutil.ProposalCommentFlag(),
			operation.BreakGlassFlag(),
		},
		Mutates:  true,
		Sentence: "Reassigned {name}",
		Run:      runKeyReassign,
	}
}

type reassignResult string

const (
	reassignChanged reassignResult = "changed"
	reassignPlanned reassignResult = "planned"
	reassignPending reassignResult = wire.PendingApproval
	reassignRefused reassignResult = "refused"
	reassignUnknown reassignResult = "unknown" // the cluster did not respond
	reassignSkipped reassignResult = "skipped" // it follows an unknown result
)

// A reassignment is the outcome for one key.
type reassignment struct {
	Key      string         `json:"key"`
	Result   reassignResult `json:"result"`
	Proposal string         `json:"proposal,omitempty"`
	Detail   string         `json:"detail,omitempty"`
}

func runKeyReassign(s *cmdutil.Session) error {
	from := s.String("from")
	switch {
	case from == s.String("to"):
		return cmdutil.Usagef("--from and --to must differ")
	case s.RequestID() != "":
		return cmdutil.Usagef("key reassign does not support --request-id: you can safely run the command again")
	}
	keys, err := cmdutil.ListAll(s, (*client.Client).Keys, client.Consistency(wire.Linearizable))
	if err != nil {
		return err
	}
	similar := similarOwnerWarnings(keys.Items, from, s.String("to"))
	keys.Items = slices.DeleteFunc(keys.Items, func(k wire.KeySummary) bool { return k.Owner != from })
	if len(keys.Items) == 0 {
		s.Warn(similar)
		return wire.Errorf(wire.NotFound, "no key that you can read has the owner %q", from).WithHint("chancery key list")
	}
	proposals, err := cmdutil.ListAll(s, (*client.Client).Proposals)
	if err != nil && wire.CodeOf(err) != wire.Denied {
		return err
	}
	s.NoTimeout() // each key has its own time limit
	s.Warn(similar)
	results := wire.List[reassignment]{Warnings: slices.Concat(keys.Warnings, similar)}
	var outage error
	for _, k := range keys.Items {
		r := reassignment{Key: k.Name, Result: reassignSkipped}
		if outage == nil {
			r, outage = reassign(s, k.Name, proposals.Items)
		}
		results.Items = append(results.Items, r)
	}
	v := output.View{Value: results, Header: []string{"KEY", "RESULT", "DETAIL"}}
	counts := map[reassignResult]int{}
	for _, r := range results.Items {
		v.AddRow(r.Key, r.Key, string(r.Result), output.OrDash(r.Detail))
		counts[r.Result]++
	}
	done := counts[reassignChanged] + counts[reassignPlanned]
	table := v
	v.Summary = s.Summary(fmt.Sprintf("%d of %s to %s", done, output.Count(len(results.Items), "key"), s.String("to")))
	v.Summary.Table = &table
	switch {
	case done == len(results.Items):
	case done+counts[reassignPending] == len(results.Items):
		v.Summary.Status = output.Waiting
	default:
		v.Summary.Status = output.Warning
	}
	return errors.Join(s.Print(v), reassignError(counts, outage))
}

// similarOwnerWarnings returns a warning for each other spelling of from, because its keys are not reassigned.
func similarOwnerWarnings(keys []wire.KeySummary, from, to string) (warnings []string) {
	counts := map[string]int{}
	for _, k := range keys {
		counts[k.Owner]++
	}
	spelling := report.SpellingOf(from)
	for _, owner := range output.SortedKeys(counts) {
		if owner != from && owner != to && spelling.Resembles(report.SpellingOf(owner)) {
			warnings = append(warnings, fmt.Sprintf("the similar owner %q still has %s; to include that owner: chancery key reassign --from %s --to %s",
				owner, output.Count(counts[owner], "key"), shell.Quote(owner), shell.Quote(to)))
		}
	}
	return warnings
}

func reassignError(counts map[reassignResult]int, outage error) error {
	message := fmt.Sprintf("%d changed, %d refused, %d awaiting approval", counts[reassignChanged], counts[reassignRefused], counts[reassignPending])
	switch {
	case outage != nil:
		return &cmdutil.Error{Cause: outage, ErrorInfo: cmdutil.ErrorInfo{Hint: "check chancery status, then run the command again"}}
	case counts[reassignRefused] > 0:
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Message: message, Hint: "fix the listed causes, then run the command again"}}
	case counts[reassignPending] > 0:
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: wire.PendingApproval, Message: message, Hint: "chancery proposal list", Exit: cmdutil.ExitPending}}
	}
	return nil
}

// reassign changes the owner of one key, unless an open proposal already does. It returns an error only
// if the command should stop.
func reassign(s *cmdutil.Session, key string, open []wire.Proposal) (reassignment, error) {
	op, err := setOwner(s, key, open)
	switch {
	case err != nil:
		info := cmdutil.DescribeError(err)
		if info.Exit != cmdutil.ExitRefused || s.Ctx.Err() != nil {
			return reassignment{Key: key, Result: reassignUnknown, Detail: info.Message}, err
		}
		return reassignment{Key: key, Result: reassignRefused, Detail: strings.TrimSuffix(info.Message+"; "+info.Hint, "; ")}, nil
	case op.Plan:
		return reassignment{Key: key, Result: reassignPlanned, Detail: strings.Join(slices.Concat(op.Effects, op.Warnings), "; ")}, nil
	case op.Status == wire.PendingApproval:
		return reassignment{Key: key, Result: reassignPending, Proposal: op.Proposal, Detail: "chancery proposal show " + op.Proposal}, nil
	case op.Error != nil:
		return reassignment{Key: key, Result: reassignRefused, Detail: op.Error.Message}, nil
	}
	return reassignment{Key: key, Result: reassignChanged, Detail: strings.Join(op.Warnings, "; ")}, nil
}

func setOwner(s *cmdutil.Session, key string, open []wire.Proposal) (*wire.Operation, error) {
	c, err := s.Client()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(s.Ctx, s.Timeout)
	defer cancel()
	current, err := c.Policy(ctx, key, client.Consistency(wire.Linearizable))
	if err != nil {
		return nil, err
	}
	if current.Owner != s.String("from") {
		return nil, wire.Errorf(wire.PreconditionFailed, "the owner has just changed to %s", current.Owner)
	}
	set := wire.SetPolicy{Policy: current.Policy, Owner: s.String("to"), Comment: s.String("comment")}
	_, _, intent, _ := command.IntentOf(translate.SetPolicy(key, &set))
	for _, p := range open {
		if p.Blocked == nil && slices.Equal(p.Intent, intent) && !s.IsSet("break-glass") {
			return &wire.Operation{Status: wire.PendingApproval, Proposal: p.ID}, nil
		}
	}
	return c.SetPolicy(ctx, key, set, s.ChangeOptions(client.IfMatch(current.Version), client.BasedOn(current), client.Patience(cmdutil.LeaderTimeout))...)
}
