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
	var l wire.List[wire.DueRenewal]
	if s.IsText() { // it sorts the rows, so it needs them all
		l, err = cmdutil.ListAll(s, (*client.Client).Renewals, filters...)
	} else {
		err = cmdutil.PrintList(s, (*client.Client).Renewals, func(page wire.List[wire.DueRenewal]) output.View { return renewalsView(page, false) }, filters...)
	}
	olderNode := wire.CodeOf(err) == wire.Invalid // it does not know the parameter state
	if olderNode {
		l, err = renewalsOfOlderNode(s, cmp.Or(until, wire.AsTime(time.Now().Add(defaultRenewalSpan))))
	}
	switch {
	case err != nil:
		return err
	case s.IsText():
		return s.Print(renewalsForPeople(s, l))
	case olderNode:
		return s.Print(renewalsView(l, true))
	}
	return nil
}

func renewalsView(l wire.List[wire.DueRenewal], olderNode bool) output.View {
	v := output.View{Value: l, Columns: 5, Header: []string{"DUE", "KIND", "NAME", "OWNER", "ACTION", "ID", "LATE"}}
	for _, r := range l.Items {
		late := "no"
		if r.Late {
			late = "yes"
		} else if olderNode {
			late = "unknown"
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

// renewalsOfOlderNode adds the certificates, which the route of an older node omits.
func renewalsOfOlderNode(s *cmdutil.Session, until wire.Time) (wire.List[wire.DueRenewal], error) {
	l, err := cmdutil.ListAll(s, (*client.Client).Renewals, client.Query(wire.QueryExpires, until.String()))
	if err != nil {
		return l, err
	}
	certs, err := cmdutil.ListAll(s, (*client.Client).Certificates, client.Query(wire.QueryState, wire.CertificateCurrent), client.Query(wire.QueryEndsBefore, until.String()))
	if err != nil {
		return l, err
	}
	const unknown = "the node runs an older release, so any row may be late, and replaced certificates may be listed: upgrade it"
	s.Warn([]string{unknown})
	l.Warnings = append(slices.Concat(l.Warnings, certs.Warnings), unknown)
	for _, c := range certs.Items {
		if len(c.SAN.Login) == 0 {
			l.Items = append(l.Items, wire.DueRenewal{Due: c.End(), Kind: string(report.RenewCertificate), Name: cmdutil.AllNames(&c)[0], ID: wire.Text(c.Serial),
				Owner: cmp.Or(string(c.PersonID), c.Requester), Action: "renew it with issuer " + c.Issuer, Late: c.Late})
		}
	}
	slices.SortStableFunc(l.Items, func(a, b wire.DueRenewal) int { return cmp.Compare(a.Due, b.Due) })
	return l, nil
}
