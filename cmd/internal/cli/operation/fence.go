package operation

import (
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

// Run sends a change and waits for a level, "" = none.
func Run(s *cmdutil.Session, level string, do cmdutil.Request[*wire.Operation], o ...client.Option) error {
	op, err := cmdutil.Call(s, do, append(WaitOptions(s, level), o...)...)
	return Finish(s, op, err, level)
}

// RunFenced is like RunAndWait, for a change that stops signing or removes a permission. It
// gives up early if there is no leader, so that the operator can seal the nodes instead.
func RunFenced(s *cmdutil.Session, do cmdutil.Request[*wire.Operation], o ...client.Option) error {
	return RunAndWait(s, do, append(o, client.Patience(cmdutil.LeaderTimeout))...)
}

// RunWithWarnings is like RunAndWait, and adds warnings to the operation that it prints.
func RunWithWarnings(s *cmdutil.Session, do cmdutil.Request[*wire.Operation], warnings []string, o ...client.Option) error {
	op, err := cmdutil.Call(s, do, append(WaitOptions(s, s.String("wait")), o...)...)
	return FinishWithWarnings(s, op, err, warnings)
}

// FinishWithWarnings is RunWithWarnings for a change that has been sent.
func FinishWithWarnings(s *cmdutil.Session, op *wire.Operation, err error, warnings []string) error {
	level := s.String("wait")
	err = FinishWith(s, func(op *wire.Operation) error {
		op.Warnings = cmdutil.MergeWarnings(op.Warnings, warnings)
		return Print(s, op)
	}, op, err, level)
	if err == nil {
		return nil
	}
	// With -o json, an unfinished operation is printed only as a part of the error.
	if unfinished := cmdutil.DescribeError(err).Operation; unfinished != nil {
		unfinished.Warnings = cmdutil.MergeWarnings(unfinished.Warnings, warnings)
	}
	return err
}

// RunAndWait sends a change and waits for the level in --wait.
func RunAndWait(s *cmdutil.Session, do cmdutil.Request[*wire.Operation], o ...client.Option) error {
	return Run(s, s.String("wait"), do, o...)
}

// missing describes each node that may still sign, and until when at most. It returns "" if no
// node is missing.
func missing(op *wire.Operation) string {
	var parts []string
	for _, n := range op.Missing() {
		part := n.Node + ": no response"
		if n.By != 0 {
			part += "; its lease expires by " + n.By.String()
		}
		parts = append(parts, part)
	}
	switch {
	case len(parts) > 0:
		return strings.Join(parts, ". ")
	case op.Fenced != nil && op.Fenced.At == 0 && op.Fenced.By != 0:
		return "every node has stopped signing; the log should record this by " + op.Fenced.By.String()
	case op.Settled != nil && op.Settled.At == 0 && op.Settled.By != 0:
		return "in-flight signatures will be rejected by " + op.Settled.By.String() + " at the latest"
	}
	return ""
}

// FormatNode says when the right to sign ended or will end on a node, and how far its new key
// pair is.
func FormatNode(n *wire.NodeOutcome) string {
	text := endText(n)
	if i := n.Instance; i != nil && n.WithinMS == 0 {
		text = strings.TrimPrefix(text+"; "+newPairText(i), "; ")
	}
	return text
}

func endText(n *wire.NodeOutcome) string {
	switch {
	case n.Outcome == "":
		return ""
	case n.WithinMS != 0:
		return fmt.Sprintf("%s within %d ms, as things are", n.Outcome, n.WithinMS)
	case n.Outcome == wire.Pending && n.By != 0:
		return n.Outcome + ", by " + n.By.String() + " at the latest"
	case n.Outcome == wire.Pending:
		return n.Outcome
	}
	return fmt.Sprintf("%s after %d ms", n.Outcome, n.MS)
}
