package auditcmd

import (
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdAuditAcknowledge() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "acknowledge",
		Args:    "NODE",
		Summary: "acknowledge that a node lost audit records",
		Description: `
			If a node's audit journal is deleted, truncated or replaced, "chancery status" reports a
			problem and "chancery audit verify" fails. Find the cause, then run this command to
			clear those errors. The loss remains visible in the cluster's log and in 'chancery
			report signatures'.`,
		Examples: []string{"chancery audit acknowledge n3 --comment 'deleted by a cleanup job'"},
		Flags:    []cmdutil.Flag{cmdutil.CommentFlag().Required()},
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Mutates:  true,
		Sentence: "Acknowledged that {name} lost audit records",
		Run:      runAuditAcknowledge,
	}
}

func runAuditAcknowledge(s *cmdutil.Session) error {
	if err := awaitLossReport(s, s.Arg(0)); err != nil {
		return err
	}
	in := wire.AcknowledgeJournalLoss{Comment: s.String("comment")}
	return operation.Run(s, "", cmdutil.WithName(s, (*client.Client).AcknowledgeJournalLoss, in))
}

// lossReportTimeout covers one failed report and its retry.
const lossReportTimeout = 20 * time.Second

// awaitLossReport waits if the node's journal is damaged but the cluster does not know yet.
// A node reports a loss shortly after it restarts.
func awaitLossReport(s *cmdutil.Session, name string) error {
	c, err := s.Client()
	if err != nil {
		return err
	}
	node, err := c.Node(s.Ctx, name)
	if err != nil {
		return err
	}
	var damage wire.Text
	for deadline := time.Now().Add(lossReportTimeout); ; time.Sleep(250 * time.Millisecond) {
		status, err := c.Status(s.Ctx)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(status.Problems, func(p wire.Problem) bool {
			return p.Code == string(health.AuditRecordsLost) && p.Subject == node.Name
		}) {
			return nil
		}
		if damage == "" {
			// If the node cannot be checked, the leader decides from what it knows.
			if check, err := c.AuditCheck(s.Ctx, client.At(node.Addrs.API)); err == nil {
				damage = check.Why
			}
		}
		switch {
		case damage == "":
			return nil
		case time.Now().After(deadline):
			return wire.Errorf(wire.Conflict, "%s has not reported a loss to the cluster, but its audit journal is damaged: %s", node.Name, damage).
				WithHint("restart %s, then run this command again", node.Name)
		}
	}
}
