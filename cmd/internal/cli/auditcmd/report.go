package auditcmd

import (
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdReport returns the report command group.
func NewCmdReport() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "report",
		Category: cmdutil.CategoryAudit,
		Summary:  "generate inventory and compliance reports",
		Subcommands: []*cmdutil.Command{
			newCmdReportInventory(),
			newCmdReportRevocations(),
			newCmdReportCertificates(),
			newCmdReportRenewals(),
			newCmdReportRotation(),
			newCmdReportDependents(),
			newCmdReportSignatures(),
		},
	}
}

func newCmdReportInventory() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "inventory",
		Summary: "list every key pair, where it is stored, and whether it can be exported",
		Description: `
			With -o cyclonedx, the command prints a cryptographic bill of materials in CycloneDX
			1.6. It lists the keys that you may read and their CA certificates, with owner,
			algorithm and NIST quantum security level, which is 0 for classical algorithms. This
			format needs no role for all keys, so a team can list its own.`,
		Examples: []string{
			"chancery report inventory -o csv > keys.csv",
			"chancery report inventory -o cyclonedx > cbom.json",
		},
		ExtraFormats: []string{formatCycloneDX},
		Flags: []cmdutil.Flag{
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: runReportInventory,
	}
}

func runReportInventory(s *cmdutil.Session) error {
	if s.Format == formatCycloneDX {
		return printCBOM(s)
	}
	return cmdutil.PrintList(s, (*client.Client).Inventory, inventoryView)
}

func inventoryView(l wire.List[wire.InventoryItem]) output.View {
	v := output.View{Value: l, Columns: 9, Header: []string{"KEY", "PURPOSE", "ALG", "VERSION", "STATE", "NODE", "CONDITION", "OWNER", "EXTRACTABLE",
		"KID", "DRIVER", "CKA_ID", "CREATED", "ACTIVATED", "TRUSTED", "OVERDUE", "BUSINESS REASON", "ATTRIBUTES", "PROVENANCE", "ESCROW KEY SHA256"}}
	for _, i := range l.Items {
		extractable := "unknown"
		if i.Extractable != nil {
			extractable = output.YesNo(*i.Extractable)
		}
		v.AddRow(string(i.KID), i.Key, string(i.Purpose), string(i.Alg), output.Number(i.Version), i.State.String(), i.Node, i.Condition.String(), i.Owner, extractable,
			string(i.KID), string(i.Driver), i.CKAID, output.Time(i.CreatedAt), output.Time(i.ActivatedAt), output.YesNo(i.InTrustSet), output.YesNo(i.Overdue), i.BusinessReason, strings.Join(i.Attributes, " "),
			string(i.Provenance), i.EscrowKeySHA256)
	}
	return v
}
