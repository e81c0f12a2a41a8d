package clustercmd

import (
	"fmt"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdNodeReapply() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "reapply",
		Args:    "NAME",
		Summary: "recover lost revocations from a node that still has them",
		Description: `
			Use this command when 'chancery status' reports entries_lost. That problem means that a
			disk was rolled back and the cluster lost recent changes. The node NAME still has those
			changes, so leave it running.

			The command copies revocations, suspensions and other restrictions from node NAME to the
			cluster. Each restriction keeps its original date. The command does not recover other
			changes, such as new keys. As a precaution, it invalidates all unused join tokens. Its
			output lists at most 1,000 changes.

			After you have recovered the revocations, run 'chancery node rebuild' on node NAME, so
			that it resyncs its data from the cluster.`,
		Examples: []string{"chancery node reapply n1 --plan", "chancery node reapply n1"},
		Flags:    []cmdutil.Flag{cmdutil.YesFlag()},
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Mutates:  true,
		Sentence: "Reapplied {name}",
		Run:      runNodeReapply,
	}
}

func runNodeReapply(s *cmdutil.Session) error {
	if err := s.Confirm(fmt.Sprintf("This will permanently apply the revocations found on node %s (preview with --plan)", s.Arg(0)), s.Arg(0)); err != nil {
		return err
	}
	r, err := cmdutil.Call(s, cmdutil.WithName(s, (*client.Client).Reapply, wire.Reapply{}), s.ChangeOptions()...)
	if err != nil {
		return err
	}
	v := output.View{Value: r, Names: []string{r.Node}}
	v.AddField("node", r.Node)
	addLines(&v, "lost", r.Withdrawals, r.Count)
	addLines(&v, "review", r.Review, r.ReviewCount)
	switch {
	case r.Plan:
		v.AddField("plan", "nothing was changed")
	case r.ReviewCount == 0:
		v.AddField("fenced", output.YesNo(r.Fenced))
		v.AddField("next", "stop "+r.Node+", run chancery node rebuild there, and start it again")
	}
	v.Summary = s.Summary(output.Count(r.Count, "lost change") + " from node " + r.Node)
	v.Summary.AddRows(v)
	if !r.Plan && !r.Fenced {
		v.Summary.Status = output.Waiting
	}
	if err := s.Print(v); err != nil || r.Plan || r.ReviewCount == 0 {
		return err
	}
	return fmt.Errorf("not everything was reapplied. Resolve the items listed for review and retry. "+
		"To accept the remaining items, stop %s and run there: chancery node rebuild --discard-lost-entries", r.Node)
}

func addLines(v *output.View, label string, lines []string, total int) {
	for _, line := range lines {
		v.AddField(label, line)
	}
	if total == 0 {
		v.AddField(label, "none")
	} else if total > len(lines) {
		v.AddField(label, fmt.Sprintf("and %d more", total-len(lines)))
	}
}
