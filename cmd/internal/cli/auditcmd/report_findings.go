package auditcmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdReportRotation() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "rotation",
		Summary:     "list keys that violate their policy, such as those overdue for rotation",
		Description: "With -o wide, the report also shows the compliance controls that each violation affects.",
		Examples:    []string{"chancery report rotation"},
		Flags: []cmdutil.Flag{
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: runReportRotation,
	}
}

func runReportRotation(s *cmdutil.Session) error {
	all := new(wire.RotationReport)
	l, err := cmdutil.ListAll(s, func(c *client.Client, ctx context.Context, o ...client.Option) (wire.List[wire.KeyFindings], error) {
		r, err := c.RotationReport(ctx, o...)
		if err != nil {
			return wire.List[wire.KeyFindings]{}, err
		}
		if r.Totals != nil {
			all.Totals = r.Totals
		}
		return wire.List[wire.KeyFindings]{Items: r.Items, Next: r.Next, Position: r.Position, AsOf: r.AsOf, Warnings: r.Warnings}, nil
	})
	if err != nil {
		return err
	}
	all.Items, all.Next, all.Position, all.AsOf = l.Items, l.Next, l.Position, l.AsOf
	all.Warnings = l.Warnings
	v := output.View{Value: all, Columns: 5, Header: []string{"KEY", "OWNER", "SEVERITY", "FINDING", "MESSAGE", "ACTIVATED", "DUE", "LAST USED", "SIGNATURES", "HINT", "CONTROLS"}}
	for _, k := range l.Items {
		for _, f := range k.Findings {
			v.AddRow(k.Key, k.Key, k.Owner, f.Severity, f.Code, f.Message, output.Time(k.ActivatedAt), output.Time(k.DueAt), output.Time(k.LastUsedAt), output.Number(k.Signatures), f.Hint, strings.Join(f.Controls, "; "))
		}
	}
	if t := all.Totals; t != nil {
		s.Notef("%d keys, %s%% within policy; %d no longer in use", t.Keys, fmt.Sprintf("%.1f", t.WithinPolicyPerc), t.Ended)
	}
	return s.PrintPage(v, l.Next)
}

func newCmdReportDependents() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "dependents",
		Args:     "NAME",
		Summary:  "list who can sign with a key and which verifiers and CAs depend on it",
		Examples: []string{"chancery report dependents ci"},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Run:      runReportDependents,
	}
}

func runReportDependents(s *cmdutil.Session) error {
	l, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Dependents, s.Arg(0)))
	if err != nil {
		return err
	}
	v := output.View{Value: l, Columns: 6, Header: []string{"KIND", "NAME", "CLASS", "OWNER", "HAVE", "LAST SEEN", "CONTACT", "EFFECT", "FINDINGS", "CONTROLS"},
		Splits: map[string]output.Split{"HAVE": {Separator: "/", First: "have", Second: "expect"}}}
	var counts []string
	var total uint64
	for _, d := range l.Items {
		if d.Kind == report.DependentIssuer {
			counts = append(counts, fmt.Sprintf("%s %d", d.Name, d.Count))
			total += d.Count
		}
		var codes, controls []string
		for _, f := range d.Findings {
			codes, controls = append(codes, f.Code), append(controls, f.Controls...)
		}
		have := "-"
		if d.Expect > 0 {
			have = fmt.Sprintf("%d/%d", d.Have, d.Expect)
		}
		v.AddRow(d.Name, d.Kind, d.Name, output.OrDash(d.Class), output.OrDash(d.Owner), have, output.Time(d.LastSeenAt), output.OrDash(d.Contact), d.Effect, strings.Join(codes, "; "), strings.Join(controls, "; "))
	}
	if len(counts) > 0 {
		s.Notef("valid certificates of the CAs below: %d (%s)", total, strings.Join(counts, ", "))
	}
	s.Warn(l.Warnings)
	return s.Print(v)
}
