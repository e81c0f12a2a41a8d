package auditcmd

import (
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
			problem and "chancery audit verify" fails. Find the cause, then run this command to clear
			both. The loss stays in the log and in signature reports.`,
		Examples: []string{"chancery audit acknowledge n3 --comment 'deleted by a cleanup job'"},
		Flags:    []cmdutil.Flag{cmdutil.CommentFlag().Required()},
		Complete: []cmdutil.Completer{cmdutil.NodeNames},
		Mutates:  true,
		Run:      runAuditAcknowledge,
	}
}

func runAuditAcknowledge(s *cmdutil.Session) error {
	in := wire.AcknowledgeJournalLoss{Comment: s.String("comment")}
	return operation.Run(s, "", cmdutil.WithName(s, (*client.Client).AcknowledgeJournalLoss, in))
}
