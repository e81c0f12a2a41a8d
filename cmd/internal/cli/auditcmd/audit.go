package auditcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdAudit returns the audit command group.
func NewCmdAudit() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "audit",
		Category:    cmdutil.CategoryAudit,
		Summary:     "read and verify the nodes' audit journals",
		Description: "Each node keeps its own audit log, called the audit journal. The journal records the node's signatures, and the requests that the node allowed or denied.",
		Subcommands: []*cmdutil.Command{
			newCmdAuditList(),
			newCmdAuditVerify(),
			newCmdAuditExport(),
			newCmdAuditAcknowledge(),
		},
	}
}

func newCmdAuditList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "list",
		Summary:  "list audit records",
		Examples: []string{"chancery audit list --key ci", "chancery audit list --denied --since 24h"},
		Flags:    slices.Concat(journalFlags(), recordFlags()),
		Run:      runAuditList,
	}
}

func runAuditList(s *cmdutil.Session) error {
	query, err := newRecordQuery(s)
	if err != nil {
		return err
	}
	printer := cmdutil.NewListPrinter(s, func(l recordList) output.View {
		v := auditView(l, l.Items)
		if readsAllNodes(s) {
			v.Columns++ // NODE
		}
		return v
	})
	defer printer.Close()
	found, err := query.run(listSink{printer}, true)
	if err != nil {
		return err
	}
	s.Warn(found.list.Warnings)
	return errors.Join(printer.Print(found.list), found.missing.err())
}

// A listSink is the recordSink of audit list.
type listSink struct {
	printer *cmdutil.ListPrinter[wire.AuditRecord]
}

func (l listSink) add(records []wire.AuditRecord) error { return l.printer.Add(records) }

func (l listSink) reset() (bool, error) {
	l.printer.Reset()
	return true, nil
}

// nodeAddr finds the API address of a node by its name.
func nodeAddr(ctx context.Context, c *client.Client, name string) ([]client.Option, error) {
	if name == "" {
		return nil, nil
	}
	n, err := c.Node(ctx, name)
	if err != nil {
		return nil, err
	}
	return []client.Option{client.At(n.Addrs.API)}, nil
}

// isRequest reports whether a record is about a request, and not about the node itself.
func isRequest(r *wire.AuditRecord) bool {
	return !slices.Contains([]audit.Kind{audit.Start, audit.Stop, audit.Recovered, audit.Pruned}, audit.Kind(r.Kind))
}

func isDenied(r *wire.AuditRecord) bool { return isRequest(r) && !r.Allowed }

func auditView(value any, items []wire.AuditRecord) output.View {
	v := output.View{Value: value, Columns: 7, Header: []string{"SEQ", "AT", "KIND", "PRINCIPAL", "VERB", "SUBJECT", "RESULT", "NODE", "KID", "REMOTE", "REQUEST", "DETAIL", "DIGEST", "PERSON"}}
	for _, r := range items {
		result := "allowed"
		switch {
		case isDenied(&r):
			result = "denied"
		case !isRequest(&r):
			result = "-"
		}
		if r.Code != "" {
			result += " " + r.Code
		}
		subject := r.Key
		if r.Version > 0 {
			subject += "/" + output.Number(r.Version)
		}
		v.AddRow(fmt.Sprint(r.Seq), fmt.Sprint(r.Seq), output.Time(r.At), r.Kind, r.Principal, r.Verb, subject, result, r.Node, output.ShortID(r.KID), r.Remote, r.RequestID, r.Detail, r.Digest, string(r.PersonID))
	}
	return v
}

func newCmdAuditVerify() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "verify",
		Summary:     "check that the nodes' audit journals have not been tampered with",
		Description: "The command reads every record. For a journal with millions of signatures, raise --timeout.",
		Examples:    []string{"chancery audit verify", "chancery audit verify --node n1"},
		Flags: slices.Concat(journalFlags(), []cmdutil.Flag{
			cmdutil.String("anchor",
				"check the journal against `HEAD`, the SEQ:HASH value from an earlier run; requires --dir"),
		}),
		Run: verifyAudit,
	}
}

func verifyAudit(s *cmdutil.Session) error {
	if err := checkAllNodes(s); err != nil {
		return err
	}
	if dir := s.String("dir"); dir != "" {
		return verifyAuditDir(s, dir)
	}
	if s.String("anchor") != "" {
		return cmdutil.Usagef("--anchor requires --dir")
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	if readsAllNodes(s) {
		return verifyAllJournals(s, c)
	}
	at, err := nodeAddr(s.Ctx, c, s.String("node"))
	if err != nil {
		return err
	}
	a, err := c.AuditCheck(s.Ctx, at...)
	if err != nil {
		return err
	}
	if s.String("node") == "" {
		return showAuditCheck(s, a, "checked only the journal of "+a.Node)
	}
	return showAuditCheck(s, a)
}

func verifyAuditDir(s *cmdutil.Session, dir string) error {
	var anchors []audit.Head
	if a := s.String("anchor"); a != "" {
		var h audit.Head
		if n, err := fmt.Sscanf(a, "%d:%s", &h.Seq, &h.Hash); n != 2 || err != nil {
			return cmdutil.Usagef("--anchor %q: write it like 1200:9f86d081...", a)
		}
		anchors = append(anchors, h)
	}
	r, err := audit.Verify(dir, anchors...)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w; --dir needs the files of a node's journal, and cannot read the output of audit export", err)
	}
	if err != nil && !errors.Is(err, audit.ErrBroken) {
		return err
	}
	a := &wire.AuditCheck{Node: r.Node, OK: err == nil, Records: r.Records, Head: r.Head.Hash, HeadSeq: r.Head.Seq,
		FirstSeq: r.FirstSeq, FirstAt: wire.AsTime(r.FirstAt), Pruned: r.Pruned}
	if err != nil {
		a.Why = wire.Text(err.Error())
	}
	return showAuditCheck(s, a)
}

func showAuditCheck(s *cmdutil.Session, a *wire.AuditCheck, warnings ...string) error {
	warnings = append(warnings, uncheckedStart(a)...)
	s.Warn(warnings)
	result := struct {
		*wire.AuditCheck
		Warnings []string `json:"warnings,omitempty"`
	}{a, warnings}
	v := output.View{Value: result, Names: []string{a.Head}}
	v.AddField("node", a.Node)
	v.AddField("records", fmt.Sprint(a.Records))
	v.AddField("head", fmt.Sprintf("%d:%s", a.HeadSeq, a.Head))
	if a.OK {
		v.Summary = &output.Summary{Status: output.Done,
			Sentence: fmt.Sprintf("The audit journal of %s is intact, and has %s.", a.Node, output.Count(int(a.Records), "record"))}
		v.Summary.AddField("Head", fmt.Sprintf("%d:%s", a.HeadSeq, a.Head))
		v.AddField("check", "ok")
		if a.FirstSeq > 1 {
			v.AddField("starts", journalStart(a))
		}
		return s.Print(v)
	}
	v.AddField("check", string(a.Why))
	return errors.Join(s.Print(v), cmdutil.CheckFailedf("the audit journal's hash chain is broken: %s", a.Why))
}

// uncheckedStart returns a warning if the oldest records of a journal are gone.
func uncheckedStart(a *wire.AuditCheck) []string {
	if a.FirstSeq <= 1 {
		return nil
	}
	return []string{fmt.Sprintf("the journal of %s starts at %s", a.Node, journalStart(a))}
}

// journalStart describes where a journal starts whose oldest records are gone.
func journalStart(a *wire.AuditCheck) string {
	earlier := "earlier records are absent, and the journal does not record their deletion"
	if a.Pruned {
		earlier = "audit_retention deleted the earlier records"
	}
	return fmt.Sprintf("%s, at record %d; %s", output.Time(a.FirstAt), a.FirstSeq, earlier)
}

func journalFlags() []cmdutil.Flag {
	return []cmdutil.Flag{
		cmdutil.String("node", "read only the journal of `NODE`").Complete(cmdutil.NodeNames),
		cmdutil.Bool("all-nodes", "read the journal of every node, and exit with code 3 if one is missing; if false, read that of the node that you connect to").
			DefaultText("true, unless you pass --node or --dir"),
		cmdutil.String("dir", "work offline, using the files of a node's audit journal in `DIR`, not the output of audit export"),
	}
}

func recordFlags() []cmdutil.Flag {
	return []cmdutil.Flag{
		cmdutil.String("key", "filter by `KEY`").Query(wire.QueryKey).Complete(cmdutil.KeyNames),
		cmdutil.Uint64("version", "filter by key version `N`").Query(wire.QueryVersion),
		cmdutil.String("kid", "filter by the key ID `KID`").Query(wire.QueryKID),
		cmdutil.String("principal", "filter by `PRINCIPAL`").Query(wire.QueryActor).Complete(cmdutil.PrincipalNames),
		cmdutil.String("request", "filter by the request `ID` from an error or a node's log"),
		cmdutil.Bool("denied", "select only requests that were denied"),
		sinceFlag().Query(wire.QuerySince),
		untilFlag().Query(wire.QueryUntil),
		cmdutil.LimitFlag(),
		cmdutil.CursorFlag(),
	}
}
