package auditcmd

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdReportSignatures() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "signatures",
		Args:    "NAME",
		Summary: "list a key's signatures from every node's audit journal",
		Description: `
			If a node's journal is unavailable, or does not cover the whole time range, the command
			lists what it has found, and exits with code 5.`,
		Examples: []string{"chancery report signatures ci --since 36h"},
		Flags: []cmdutil.Flag{
			sinceFlag().Query(wire.QuerySince),
			untilFlag().Query(wire.QueryUntil),
			cmdutil.Uint64("version", "filter by key version `N`").Query(wire.QueryVersion),
			cmdutil.String("kid", "filter by the key ID `KID`; the first 8 characters are enough").Query(wire.QueryKID),
			cmdutil.Bool("all", "fetch all pages instead of only the first").DefaultText("true, unless you pass --limit or --cursor"),
			cmdutil.Bool("require-complete", "exit with code 5 if the report may be missing signatures").DefaultText("true"),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Run:      reportSignatures,
	}
}

func reportSignatures(s *cmdutil.Session) error {
	filters, err := s.Filters()
	if err != nil {
		return err
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	limit, cursor := s.Int("limit"), s.String("cursor")
	readsAll := limit == 0 && cursor == ""
	if s.IsSet("all") {
		readsAll = s.Bool("all")
	}
	if readsAll {
		limit = cmp.Or(limit, wire.MaxListLimit)
	}
	r, err := c.Signatures(s.Ctx, s.Arg(0), append(filters, client.Page(limit, cursor))...)
	if err != nil {
		return err
	}
	var shown wire.SignatureReport // has the totals and the open uses only for the last page
	printer := cmdutil.NewListPrinter(s, func(l wire.List[wire.SignatureUse]) output.View {
		if l.Items != nil {
			shown.Items = l.Items
		}
		return signaturesView(&shown, s.Format)
	})
	defer printer.Close()
	for page := r; ; {
		if err := printer.Add(page.Items); err != nil {
			return err
		}
		if r.Next = page.Next; r.Next == "" || !readsAll {
			break
		}
		if page, err = c.Signatures(s.Ctx, s.Arg(0), append(filters, client.Page(limit, string(r.Next)))...); err != nil {
			return err
		}
		addSilent(r, page)
	}
	gaps := reportGaps(r)
	shown = *r
	shown.Complete = r.Complete && len(gaps) == 0 && cursor == "" && r.Next == ""
	if err := printer.Print(wire.List[wire.SignatureUse]{Next: r.Next}); err != nil {
		return err
	}
	completeness(s, r)
	if s.Bool("require-complete") && r.Next != "" {
		gaps = append(gaps, "--limit has cut it")
	}
	required := !s.IsSet("require-complete") || s.Bool("require-complete")
	if required && (!r.Complete || len(gaps) > 0) {
		return &cmdutil.Error{Cause: cmdutil.CheckFailedf("the report is not complete: %s", strings.Join(gaps, "; ")),
			ErrorInfo: cmdutil.ErrorInfo{Hint: "check the nodes with chancery status, or narrow the range with --since and --until"}}
	}
	return nil
}

// reportGaps describes what a report lacks, other than its remaining pages.
func reportGaps(r *wire.SignatureReport) (reasons []string) {
	for _, n := range r.Nodes {
		if n.State != wire.LedgerComplete {
			reasons = append(reasons, n.Node+": "+string(n.Why))
		}
	}
	if listed := uint64(len(r.OpenUses)); r.Open > listed {
		reasons = append(reasons, fmt.Sprintf("it omits %d uses without a known outcome", r.Open-listed))
	}
	return reasons
}

// addSilent adds the nodes that did not answer the request for a later page.
func addSilent(r, more *wire.SignatureReport) {
	for _, n := range more.Nodes {
		for i := range r.Nodes {
			if r.Nodes[i].ID == n.ID && n.State != wire.LedgerComplete && r.Nodes[i].State == wire.LedgerComplete {
				r.Nodes[i].State, r.Nodes[i].Why, r.Complete = n.State, n.Why, false
			}
		}
	}
}

func signaturesView(r *wire.SignatureReport, format string) output.View {
	v := output.View{Value: r, Columns: 6, Header: []string{"AT", "NODE", "VERSION", "CALLER", "OUTCOME", "DIGEST", "REQUEST", "KID", "REMOTE", "VERB", "INDEX", "SEQ", "HASH"}}
	add := func(outcome string, list []wire.SignatureUse) {
		for _, u := range list {
			outcome := outcome
			if audit.IsTestVerb(u.Verb) && format == output.FormatTable { // the other formats have the verb
				outcome = "test"
				if u.Verb == audit.CanaryVerb {
					outcome = "canary"
				}
			}
			v.AddRow(u.RequestID, output.Time(u.At), u.Node, output.Number(u.Version), u.Caller, outcome, digestCell(u.Digest), u.RequestID, u.KID, string(u.Remote), u.Verb, output.Number(u.Index), output.Number(u.Seq), u.Hash)
		}
	}
	add("released", r.Items)
	add("open", r.OpenUses)
	return v
}

func digestCell(d string) string {
	if len(d) > 16 {
		return d[:16] + "…"
	}
	return d
}

// completeness prints on stderr what the table does not show: totals and missing nodes. The
// JSON output contains both.
func completeness(s *cmdutil.Session, r *wire.SignatureReport) {
	if s.String("cursor") == "" {
		s.Notef("%d released, %d without a known outcome", r.Released-r.Canaries, r.Open)
		if r.Canaries > 0 {
			s.Notef("also %d canaries: test signatures with which verifiers prove that they have the public key, or probe a service", r.Canaries)
		}
		var callers []string
		for _, c := range r.Callers {
			if c.Released > c.Canaries || c.Open > 0 {
				callers = append(callers, c.Caller+" "+output.Number(c.Released-c.Canaries))
			}
		}
		if len(callers) > 0 {
			s.Notef("by caller: %s", strings.Join(callers, ", "))
		}
	}
	for _, n := range r.Nodes {
		switch n.State {
		case wire.LedgerComplete:
			s.Notef("%s: complete up to %s", n.Node, output.Time(n.KnownTo))
		default:
			s.Notef("%s: %s, records up to %s: %s; %d signatures since the key was created, as last counted at %s", n.Node, n.State, output.Time(n.KnownTo), n.Why, n.Tallied, output.Time(n.TalliedTo))
		}
	}
	s.Warn(r.Warnings)
	if !r.Complete {
		s.Notef("NOT COMPLETE: assume that these nodes may have signed anything after their last record")
	}
}
