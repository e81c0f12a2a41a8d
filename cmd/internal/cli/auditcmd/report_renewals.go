package auditcmd

import (
	"cmp"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

const defaultRenewalSpan = 35 * 24 * time.Hour

func newCmdReportRenewals() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "renewals",
		Summary: "list everything that someone must renew",
		Description: `
			The report covers roots, CAs, imported CRLs, certificates, tokens and owners' confirmations.
			It omits what the cluster renews itself, and certificates and tokens that have
			already expired. It cannot list the client certificates with which principals log in,
			because the cluster stores only their keys.`,
		Examples: []string{"chancery report renewals", "chancery report renewals --expires-before 180d -o csv"},
		Flags: []cmdutil.Flag{
			cmdutil.FutureTime("expires-before", "include what is due before `TIME`").DefaultText("35d"),
		},
		Run: runReportRenewals,
	}
}

func runReportRenewals(s *cmdutil.Session) error {
	until, err := s.FutureTime("expires-before")
	if err != nil {
		return err
	}
	until = cmp.Or(until, wire.AsTime(time.Now().Add(defaultRenewalSpan)))
	l, err := cmdutil.ListAll(s, (*client.Client).Renewals, client.Query(wire.QueryExpires, until.String()))
	if err != nil {
		return err
	}
	certs, err := cmdutil.ListAll(s, (*client.Client).Certificates, client.Query(wire.QueryState, wire.CertificateCurrent), client.Query(wire.QueryEndsBefore, until.String()))
	if err != nil {
		return err
	}
	l.Warnings = append(l.Warnings, certs.Warnings...)
	for _, c := range certs.Items {
		l.Items = append(l.Items, wire.DueRenewal{Due: c.End(), Kind: string(report.RenewCertificate), Name: cmdutil.AllNames(&c)[0], ID: wire.Text(c.Serial),
			Owner: cmp.Or(string(c.PersonID), c.Requester), Action: "renew it with issuer " + c.Issuer})
	}
	slices.SortStableFunc(l.Items, func(a, b wire.DueRenewal) int { return cmp.Compare(a.Due, b.Due) })
	v := output.View{Value: l, Columns: 5, Header: []string{"DUE", "KIND", "NAME", "OWNER", "ACTION", "ID"}}
	for _, r := range l.Items {
		v.AddRow(r.Name, output.Time(r.Due), r.Kind, r.Name, output.OrDash(r.Owner), r.Action, output.OrDash(string(r.ID)))
	}
	return s.Print(v)
}
