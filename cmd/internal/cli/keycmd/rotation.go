package keycmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdRotation returns the rotation command group.
func NewCmdRotation() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "rotation",
		Category: cmdutil.CategoryKeys,
		Summary:  "monitor and control key rotations",
		Description: `
			A rotation waits for verifiers at two steps, called gates. The "activate" gate comes
			before the new version starts signing. The "withdraw" gate comes before the old version
			is removed from the published keys.`,
		Subcommands: []*cmdutil.Command{
			newCmdRotationList(),
			newCmdRotationShow(),
			newCmdRotationPause(),
			newCmdRotationResume(),
			newCmdRotationSkip(),
			newCmdRotationRollback(),
		},
	}
}

func newCmdRotationList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "list",
		Summary:  "list rotations that are in progress or paused",
		Examples: []string{"chancery rotation list"},
		Flags: []cmdutil.Flag{
			cmdutil.Enum("state", "filter by `STATE`",
				wire.RotationsWaiting, wire.RotationsPaused, wire.RotationsSoon, wire.RotationsAll).
				Explain(map[string]string{
					wire.RotationsWaiting: "blocked, for example until a verifier loads the new key",
					wire.RotationsPaused:  "paused by an operator",
					wire.RotationsSoon:    "upcoming, ordered by the date of the next step",
					wire.RotationsAll:     "every key",
				}).Lenient().Query(wire.QueryState),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: runRotationList,
	}
}

func runRotationList(s *cmdutil.Session) error {
	table := output.View{Columns: 7, Header: []string{"KEY", "SIGNS", "VERSION", "PHASE", "NEXT", "EARLIEST", "WAITS FOR", "PAUSED BY", "RETIRING", "OWNER"}}
	cells := func(r wire.KeyRotation) []string { return rotationCells(r, s.Format) }
	return cmdutil.ListAction((*client.Client).Rotations, table, cells)(s)
}

func newCmdRotationShow() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "show",
		Args:     "NAME",
		Summary:  "show a rotation's progress and what is blocking it",
		Examples: []string{"chancery rotation show ci"},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Run:      cmdutil.ShowAction((*client.Client).Rotation, rotationView),
	}
}

func newCmdRotationResume() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "resume",
		Args:     "NAME",
		Summary:  "resume a paused rotation",
		Examples: []string{"chancery rotation resume ci"},
		Flags: []cmdutil.Flag{
			cmdutil.CommentFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Resumed the rotation of {name}",
		Run:      runRotationResume,
	}
}

func runRotationResume(s *cmdutil.Session) error {
	return operation.Run(s, wire.Committed, cmdutil.WithName(s, (*client.Client).ResumeRotation, wire.ResumeRotation{Comment: s.String("comment")}))
}

func rotationCells(r wire.KeyRotation, format string) []string {
	return []string{r.Key, output.Number(r.ActiveVersion), output.Number(r.Rotation.Version), r.Rotation.Phase, output.OrDash(r.Rotation.Next), output.Time(r.Rotation.EarliestAt),
		output.OrDash(strings.Join(blockers(r.Rotation.WaitsFor), ", ")), output.OrDash(string(r.Rotation.PausedBy)), retiringText(r.Rotation.Retiring, format), r.Owner}
}

func blockers(waits []wire.Blocker) (out []string) {
	for _, b := range waits {
		out = append(out, strings.TrimSpace(b.Kind+" "+b.Name))
	}
	return out
}

// retiringText lists the retiring versions. A table shows only the newest, but programs read all of
// them from CSV.
func retiringText(steps []wire.Step, format string) string {
	const maxListed = 10
	isCSV := format == output.FormatCSV || format == output.FormatExcel
	var parts []string
	if older := len(steps) - maxListed; older > 0 && !isCSV {
		parts = append(parts, fmt.Sprintf("%d older", older))
		steps = steps[older:]
	}
	for _, r := range steps {
		parts = append(parts, fmt.Sprintf("%d %s", r.Version, r.Phase))
	}
	return output.OrDash(strings.Join(parts, ", "))
}

func rotationView(r *wire.KeyRotation) output.View {
	v := output.View{Value: r, Names: []string{r.Key}}
	v.AddField("key", r.Key)
	v.AddField("owner", r.Owner)
	v.AddField("active version", output.Number(r.ActiveVersion))
	if r.Overdue {
		v.AddField("overdue", "the active version is older than the policy wants")
	}
	rotationPairs(&v, &r.Rotation)
	return v
}

// rotationPairs describes a rotation, for `rotation show` and `key show`.
func rotationPairs(v *output.View, r *wire.Rotation) {
	if r.Paused {
		v.AddField("paused", fmt.Sprintf("since %s by %s: %s", output.Time(r.PausedAt), r.PausedBy, r.PauseReason))
	}
	switch {
	case r.Phase == "idle":
		v.AddField("rotation", "none under way"+nextText(&r.Step))
	case r.Version == 0:
		v.AddField("rotation", r.Phase)
	default:
		v.AddField("rotation", fmt.Sprintf("version %d is %s%s", r.Version, r.Phase, nextText(&r.Step)))
	}
	waitPairs(v, r.WaitsFor)
	retiring := slices.Clone(r.Retiring)
	if summary := publishedSummary(retiring); summary != "" {
		v.AddField("retiring", summary)
		retiring = slices.DeleteFunc(retiring, staysPublished)
	}
	for _, old := range retiring {
		v.AddField("retiring", fmt.Sprintf("version %d is %s%s", old.Version, old.Phase, nextText(&old)))
		waitPairs(v, old.WaitsFor)
	}
}

func staysPublished(s wire.Step) bool { return s.Phase == "deactivated" }

// publishedSummary describes the old versions that the policy keeps published. It omits their consumers,
// which are right to trust them. It returns "" if there is nothing to shorten or omit.
func publishedSummary(retiring []wire.Step) string {
	steps := slices.DeleteFunc(slices.Clone(retiring), func(s wire.Step) bool { return !staysPublished(s) })
	if len(steps) == 0 {
		return ""
	}
	first, last := steps[0], steps[len(steps)-1]
	text := fmt.Sprintf("%d versions (%d to %d) are deactivated and stay published", len(steps), first.Version, last.Version)
	if len(steps) == 1 {
		if !slices.ContainsFunc(first.WaitsFor, func(b wire.Blocker) bool { return b.Kind == "consumer" }) {
			return ""
		}
		text = fmt.Sprintf("version %d is deactivated and stays published", first.Version)
	}
	if first.EarliestAt == 0 {
		return text + ", because the policy has no verify_window"
	}
	return text + " for verify_window" + nextText(&first)
}

func nextText(s *wire.Step) string {
	switch {
	case s.Next == "":
		return ""
	case s.EarliestAt == 0:
		return ", next: " + s.Next
	}
	return fmt.Sprintf(", next: %s, not before %s", s.Next, output.Time(s.EarliestAt))
}

func waitPairs(v *output.View, waits []wire.Blocker) {
	for _, b := range waits {
		text := strings.TrimSpace(b.Kind + " " + b.Name)
		if b.Kind == "consumer" {
			text += " of " + b.Owner
		}
		if b.Detail != "" {
			text += ": " + b.Detail
		}
		if b.Hint != "" {
			text += "; see: " + b.Hint
		}
		v.AddField("waits for", text)
	}
}

func newCmdRotationPause() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "pause",
		Args:        "NAME",
		Summary:     "pause a key's rotation",
		Description: "Revocation and emergency replacement still work while a rotation is paused.",
		Examples:    []string{"chancery rotation pause ci --reason 'release week'"},
		Flags: []cmdutil.Flag{
			cmdutil.Text("reason", "record `TEXT` as the reason for the pause").Required(),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Paused the rotation of {name}",
		Run:      pauseRotation,
	}
}

func pauseRotation(s *cmdutil.Session) error {
	return operation.Run(s, wire.Committed, cmdutil.WithName(s, (*client.Client).PauseRotation, wire.PauseRotation{Reason: s.String("reason")}))
}

func newCmdRotationSkip() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "skip",
		Args:    "NAME",
		Summary: "advance a rotation without waiting for verifiers",
		Description: `
			Skipping the wait can cause verifiers to reject valid signatures. A verifier may not
			have the new key yet, or may still need the old key.

			To let a new node sign before consumers have confirmed its public key, specify the
			active version and --gate activate.`,
		Examples: []string{
			"chancery rotation show ci",
			"chancery rotation skip ci --gate activate --comment 'the region is down'",
		},
		Flags: []cmdutil.Flag{
			cmdutil.Enum("gate", "stop waiting for verifiers before the rotation step `GATE`", lifecycle.Gates...).DefaultText("the step that is waiting"),
			versionFlag("the version that is waiting for verifiers"),
			cmdutil.CommentFlag().Required(),
			operation.ApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Stopped waiting for the verifiers of {name}",
		Run:      skipGate,
	}
}

func skipGate(s *cmdutil.Session) error {
	in := wire.SkipGate{Version: s.Uint64("version"), Gate: lifecycle.Gate(s.String("gate")), Comment: s.String("comment")}
	return operation.RunAndWait(s, cmdutil.WithName(s, (*client.Client).SkipGate, in))
}

func newCmdRotationRollback() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "rollback",
		Args:     "NAME",
		Summary:  "cancel a rotation before the new version starts signing",
		Examples: []string{"chancery rotation rollback ci --comment 'verifiers reject the new key'"},
		Flags: []cmdutil.Flag{
			versionFlag("the version that is waiting for activation"),
			cmdutil.CommentFlag().Required(),
			operation.FenceWaitFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Canceled the rotation of {name}",
		Run:      rollBack,
	}
}

func rollBack(s *cmdutil.Session) error {
	in := wire.RollBack{Version: s.Uint64("version"), Comment: s.String("comment")}
	return operation.RunFenced(s, cmdutil.WithName(s, (*client.Client).RollBack, in))
}
