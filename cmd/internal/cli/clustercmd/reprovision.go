package clustercmd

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

func newCmdNodeReprovision() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "reprovision",
		Args:    "NAME",
		Summary: "replace the key pairs that a node has lost",
		Description: `
			Run this command after replacing a node's key store. The command revokes the lost key
			pairs and rotates the affected keys. Use --plan to see which keys would be rotated.`,
		Examples: []string{"chancery node reprovision n2 --plan"},
		Flags: []cmdutil.Flag{
			cmdutil.RevocationReasonFlag().DefaultText(string(lifecycle.CessationOfOperation)),
			cmdutil.Bool("all", "replace all of the node's key pairs, including those not reported as lost"),
			cmdutil.Enum("wait", "wait until the new key versions reach `STAGE`", wire.Committed, operation.Published, operation.Active).
				Default(string(operation.Published)),
			cmdutil.CommentFlag(),
			cmdutil.YesFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Mutates:  true,
		Sentence: "Revoked key pairs of node {name}",
		Run:      reprovisionNode,
	}
}

func reprovisionNode(s *cmdutil.Session) error {
	if err := s.Confirm(fmt.Sprintf("This will permanently revoke key pairs of node %s (preview with --plan)", s.Arg(0)), s.Arg(0)); err != nil {
		return err
	}
	in := wire.Reprovision{Reason: lifecycle.Reason(s.String("reason")), Comment: s.String("comment"), All: s.Bool("all")}
	r, err := cmdutil.Call(s, cmdutil.WithName(s, (*client.Client).Reprovision, in), s.ChangeOptions()...)
	if err != nil {
		return err
	}
	v := output.View{Value: r, Names: []string{r.Node}}
	v.AddField("node", r.Node)
	switch {
	case r.Plan:
		v.AddField("plan", "nothing was changed")
		v.AddField("fenced", fmt.Sprintf("within %d ms", r.FencedWithinMS))
	case r.Fenced:
		v.AddField("fenced", "nobody signs with the old key pairs")
	default:
		v.AddField("fenced", "not yet")
	}
	if r.Plan && len(r.Keys) == 0 {
		s.Notef("warning: the command would fail: node %s has no key pair to replace", r.Node)
	}
	for _, k := range r.Keys {
		v.AddField(k.Key, reprovisionedText(r.Plan, &k))
	}
	operation.AddLoss(&v, r.Loss)
	for _, n := range r.Next {
		v.AddField("next", n)
	}
	v.Summary = reprovisionSummary(s, r)
	if err := s.Print(v); err != nil || r.Plan || s.String("wait") == wire.Committed {
		return err
	}
	if err := awaitReprovisioned(s, r); err != nil {
		return &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{Message: fmt.Sprintf("the key pairs of %s are revoked, but the command has not finished: %v", r.Node, err)}}
	}
	return nil
}

// awaitReprovisioned waits until the new versions reach the stage in --wait. It fails unless every node
// has stopped using the old key pairs.
func awaitReprovisioned(s *cmdutil.Session, r *wire.Reprovisioned) error {
	for _, k := range r.Keys {
		if k.NewVersion == 0 {
			continue
		}
		s.RestartTimeout()
		var err error
		if s.IsSet("wait") {
			_, err = operation.AwaitVersion(s, k.Key, k.NewVersion, operation.Stage(s.String("wait")))
		} else {
			err = operation.AwaitNewVersion(s, k.Key, k.NewVersion)
		}
		if err != nil {
			return err
		}
	}
	if !r.Fenced {
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "wait_timed_out", Exit: cmdutil.ExitUnavailable,
			Message: "not every node has confirmed that it enforces the revocation", Hint: "chancery status --watch"}}
	}
	return nil
}

func reprovisionSummary(s *cmdutil.Session, r *wire.Reprovisioned) *output.Summary {
	sum := s.Summary(r.Node)
	if !r.Plan {
		sum.RequestID = r.RequestID
	}
	if !r.Plan && !r.Fenced {
		sum.Status = output.Waiting
		sum.Warn("The cluster has not confirmed yet that every node enforces it.")
	}
	for _, k := range r.Keys {
		sum.AddField("Key "+k.Key, reprovisionedText(r.Plan, &k))
	}
	var lost output.View
	operation.AddLoss(&lost, r.Loss)
	sum.AddRows(lost)
	for _, command := range slices.Backward(r.Next) {
		sum.ReplaceNext(output.Step{Command: command})
	}
	return sum
}

func reprovisionedText(plan bool, k *wire.ReprovisionedKey) string {
	var gone []string
	for _, n := range k.Gone {
		gone = append(gone, output.Number(n))
	}
	text, would := "version "+strings.Join(gone, ", ")+" is given up there", "is"
	if plan {
		text, would = "version "+strings.Join(gone, ", ")+" would be given up there", "would be"
	}
	if k.NewVersion != 0 {
		return text + fmt.Sprintf("; version %d %s made, published, and used after the lead", k.NewVersion, would)
	}
	return text + "; no new version: " + k.Why
}
