package clustercmd

import (
	"fmt"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdUnseal returns the unseal command.
func NewCmdUnseal() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "unseal",
		Args:     "NODE",
		Category: cmdutil.CategoryCluster,
		Summary:  "let a node sign again after an emergency stop (seal)",
		Examples: []string{"chancery unseal n2 --reason 'investigation found no intrusion'"},
		Flags: []cmdutil.Flag{
			reasonFlag().Required(),
			cmdutil.String("id", "lift only the emergency stop with this `ID`, as listed by 'chancery node show'").
				DefaultText("the node's emergency stop, if it has only one"),
			operation.ApprovalWaitFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Mutates:  true,
		Sentence: "Lifted a seal of node {name}",
		Run:      runUnseal,
	}
}

func runUnseal(s *cmdutil.Session) error {
	u := wire.Unseal{ID: s.String("id"), Reason: s.String("reason")}
	return operation.RunAndWait(s, cmdutil.WithName(s, (*client.Client).Unseal, u))
}

// sealText describes a seal in one line.
func sealText(seal wire.Seal) string {
	what := "the whole node"
	if seal.Key != "" {
		what = "key " + seal.Key
	}
	text := fmt.Sprintf("%s, %s by %s: %s", what, output.Time(seal.At), seal.By, seal.Reason)
	if seal.LiftedAt != 0 {
		text += fmt.Sprintf("; lifted %s by %s", output.Time(seal.LiftedAt), seal.LiftedBy)
	}
	return text
}
