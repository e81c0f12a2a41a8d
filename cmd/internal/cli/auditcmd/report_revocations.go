package auditcmd

import (
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdReportRevocations() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "revocations",
		Summary:  "list revoked keys and the verifiers that still trust them",
		Examples: []string{"chancery report revocations --key ci"},
		Flags: []cmdutil.Flag{
			cmdutil.String("key", "filter by `KEY`").Query(wire.QueryKey).Complete(cmdutil.KeyNames),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: cmdutil.ListAction((*client.Client).Revocations, output.View{Columns: 7, Header: []string{"KEY", "VERSIONS", "REASON", "REVOKED", "BY", "STOPPED", "STILL TRUSTED BY", "COMPROMISED SINCE", "REQUEST", "COMMENT", "ONLY ON"}}, func(r wire.KeyRevocation) []string {
			var versions, trusting []string
			for _, n := range r.Versions {
				versions = append(versions, output.Number(n))
			}
			for _, d := range r.StillTrusting {
				trusting = append(trusting, d.Name)
			}
			return []string{r.Key, strings.Join(versions, " "), string(r.Reason), output.Time(r.At), r.By, output.Time(r.FencedAt), strings.Join(trusting, " "), output.Time(r.CompromisedSince), string(r.RequestID), r.Comment, output.OrDash(string(r.Node))}
		}),
	}
}
