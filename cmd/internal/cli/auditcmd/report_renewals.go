package auditcmd

import (
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdReportRenewals() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "renewals",
		Summary: "list everything that someone must renew",
		Description: `
			The report covers roots, CAs, imported CRLs, certificates, tokens and owners' confirmations.
			It omits what the cluster renews itself, certificates and tokens that have been replaced,
			and SSH logins. A row is late once its regular renewal has been missed: clients renew the
			other certificates by themselves. A late certificate stays listed for
			7 days after it has expired, unless you revoke it. The report cannot list the client certificates with which
			principals log in, because the cluster stores only their keys.`,
		Examples: []string{"chancery report renewals", "chancery report renewals --expires-before 180d -o csv"},
		Flags: []cmdutil.Flag{
			cmdutil.FutureTime("expires-before", "include what is due before `TIME`").DefaultText("35d, and all that is late"),
		},
		Run: runReportRenewals,
	}
}

func runReportRenewals(s *cmdutil.Session) error {
	until, err := s.FutureTime("expires-before")
	if err != nil {
		return err
	}
	filters := []client.Option{client.Query(wire.QueryState, wire.CertificateCurrent)}
	if until != 0 {
		filters = append(filters, client.Query(wire.QueryExpires, until.String()))
	}
	if !s.IsText() {
		return cmdutil.PrintList(s, (*client.Client).Renewals, renewalsView, filters...)
	}
	l, err := cmdutil.ListAll(s, (*client.Client).Renewals, filters...) // it sorts the rows, so it needs them all
	if err != nil {
		return err
	}
	return s.Print(renewalsForPeople(s, l))
}

func renewalsView(l wire.List[wire.DueRenewal]) output.View {
	v := output.View{Value: l, Columns: 5, Header: []string{"DUE", "KIND", "NAME", "OWNER", "ACTION", "ID", "LATE"}}
	for _, r := range l.Items {
		late := "no"
		if r.Late {
			late = "yes"
		}
		v.AddRow(r.Name, output.Time(r.Due), r.Kind, r.Name, output.OrDash(r.Owner), r.Action, output.OrDash(string(r.ID)), late)
	}
	return v
}

// renewalsForPeople puts the late rows first.
func renewalsForPeople(s *cmdutil.Session, l wire.List[wire.DueRenewal]) output.View {
	v := output.View{Value: l, Header: []string{"STATE", "DUE", "KIND", "NAME", "OWNER", "ACTION"}, Essential: []string{"OWNER"}}
	add := func(state string, late bool) {
		for _, r := range l.Items {
			if r.Late == late {
				v.AddRow(r.Name, state, output.Time(r.Due), r.Kind, r.Name, output.OrDash(r.Owner), r.Action)
			}
		}
	}
	add("late", true)
	if late := len(v.Rows); late > 0 {
		s.Notef("late, so someone has to act: %d of %d; for serial numbers and token IDs, add -o wide", late, len(l.Items))
	}
	add("upcoming", false)
	return v
}
