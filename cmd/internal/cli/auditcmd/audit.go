package auditcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdAudit returns the audit command group.
func NewCmdAudit() *cmdutil.Command {
	return &cmdutil.Command{
		Name:        "audit",
		Category:    cmdutil.CategoryAudit,
		Summary:     "read and verify a node's audit journal",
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
		Examples: []string{"chancery audit list --key ci"},
		Flags:    slices.Concat(journalFlags(), recordFlags()),
		Run:      runAuditList,
	}
}

func runAuditList(s *cmdutil.Session) error {
	l, err := fetchAudit(s)
	if err != nil {
		return err
	}
	if s.String("node") == "" && s.String("dir") == "" {
		s.Notef("%s; to read another node's journal, add --node NAME", journalOf(l.Items))
	}
	return s.PrintPage(auditView(l, l.Items), l.Next)
}

func newCmdAuditExport() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "export",
		Summary:  "export audit records as JSON Lines",
		Examples: []string{"chancery audit export > audit.jsonl"},
		Flags: slices.Concat([]cmdutil.Flag{
			cmdutil.OutputFile("out", "write to a new `FILE`").DefaultText("stdout"),
		}, journalFlags(), recordFlags()),
		Run: runAuditExport,
	}
}

func runAuditExport(s *cmdutil.Session) error {
	l, err := fetchAudit(s)
	if err != nil {
		return err
	}
	if s.Format == output.FormatCSV {
		return s.Print(auditView(l, l.Items))
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	for _, r := range l.Items {
		if err := e.Encode(r); err != nil {
			return fmt.Errorf("encode record %d: %w", r.Seq, err)
		}
	}
	return s.WriteFile(s.String("out"), b.Bytes(), 0o600)
}

// journalOf returns the name of the node whose journal was read, if the caller named no node.
func journalOf(records []wire.AuditRecord) string {
	if len(records) == 0 {
		return "no matching records on the node that responded"
	}
	return "from the journal of " + records[0].Node
}

// nodeAddr finds the API address of a node by its name.
func nodeAddr(s *cmdutil.Session, c *client.Client, name string) ([]client.Option, error) {
	if name == "" {
		return nil, nil
	}
	n, err := c.Node(s.Ctx, name)
	if err != nil {
		return nil, err
	}
	return []client.Option{client.At(n.Addrs.API)}, nil
}

func fetchAudit(s *cmdutil.Session) (l wire.List[wire.AuditRecord], err error) {
	if s.String("dir") != "" {
		return readAudit(s)
	}
	filters, err := s.Filters()
	if err != nil {
		return l, err
	}
	c, err := s.Client()
	if err != nil {
		return l, err
	}
	at, err := nodeAddr(s, c, s.String("node"))
	if err != nil {
		return l, err
	}
	return cmdutil.ListAll(s, func(c *client.Client, ctx context.Context, o ...client.Option) (wire.List[wire.AuditRecord], error) {
		l, err := c.Audit(ctx, append(o, at...)...)
		if err == nil && at == nil && l.Next != "" && len(l.Items) > 0 { // ask the same node for the next page: each node has a journal of its own
			at, err = nodeAddr(s, c, l.Items[0].Node)
		}
		return l, err
	}, filters...)
}

// readAudit reads the journal of a stopped node from its directory.
func readAudit(s *cmdutil.Session) (l wire.List[wire.AuditRecord], err error) {
	since, err := s.PastTime("since")
	if err != nil {
		return l, err
	}
	until, err := s.PastTime("until")
	if err != nil {
		return l, err
	}
	f := audit.Filter{Key: s.String("key"), Version: s.Uint64("version"), KID: s.String("kid"), Principal: s.String("principal"),
		Node: s.String("node"), Limit: s.Int("limit"), Since: since.Time(), Until: until.Time()}
	for e, err := range audit.Query(s.String("dir"), f) {
		if err != nil {
			return l, cmdutil.CheckFailedf("read the journal: %v", err)
		}
		l.Items = append(l.Items, api.AuditRecord(e))
	}
	return l, nil
}

func auditView(value any, items []wire.AuditRecord) output.View {
	v := output.View{Value: value, Columns: 7, Header: []string{"SEQ", "AT", "KIND", "PRINCIPAL", "VERB", "SUBJECT", "RESULT", "NODE", "KID", "REMOTE", "REQUEST", "DETAIL", "DIGEST", "PERSON"}}
	for _, r := range items {
		result := "allowed"
		switch audit.Kind(r.Kind) {
		case audit.Start, audit.Stop, audit.Recovered, audit.Pruned:
			result = "-" // no node was asked
		default:
			if !r.Allowed {
				result = "denied"
			}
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
		Summary:     "check that a node's audit journal has not been tampered with",
		Description: "The command reads every record. For a journal with millions of signatures, raise --timeout.",
		Examples:    []string{"chancery audit verify --node n1"},
		Flags: slices.Concat(journalFlags(), []cmdutil.Flag{
			cmdutil.String("anchor",
				"check the journal against `HEAD`, the SEQ:HASH value from an earlier run; requires --dir"),
		}),
		Run: verifyAudit,
	}
}

func verifyAudit(s *cmdutil.Session) error {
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
	at, err := nodeAddr(s, c, s.String("node"))
	if err != nil {
		return err
	}
	a, err := c.AuditCheck(s.Ctx, at...)
	if err != nil {
		return err
	}
	if s.String("node") == "" {
		s.Notef("checked only the journal of %s; to check another node's journal, add --node NAME", a.Node)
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

func showAuditCheck(s *cmdutil.Session, a *wire.AuditCheck) error {
	v := output.View{Value: a, Names: []string{a.Head}}
	v.AddField("node", a.Node)
	v.AddField("records", fmt.Sprint(a.Records))
	v.AddField("head", fmt.Sprintf("%d:%s", a.HeadSeq, a.Head))
	if a.OK {
		v.AddField("check", "ok")
		if a.FirstSeq > 1 {
			v.AddField("starts", journalStart(a))
		}
		return s.Print(v)
	}
	v.AddField("check", string(a.Why))
	return errors.Join(s.Print(v), cmdutil.CheckFailedf("the audit journal's hash chain is broken: %s", a.Why))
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
		cmdutil.String("node", "read the journal of `NODE`").
			DefaultText("the node that you connect to").Complete(cmdutil.NodeNames),
		cmdutil.String("dir", "work offline, using the audit journal files in `DIR`"),
	}
}

func recordFlags() []cmdutil.Flag {
	return []cmdutil.Flag{
		cmdutil.String("key", "filter by `KEY`").Query(wire.QueryKey).Complete(cmdutil.KeyNames),
		cmdutil.Uint64("version", "filter by key version `N`").Query(wire.QueryVersion),
		cmdutil.String("kid", "filter by the key ID `KID`").Query(wire.QueryKID),
		cmdutil.String("principal", "filter by `PRINCIPAL`").Query(wire.QueryActor).Complete(cmdutil.PrincipalNames),
		sinceFlag().Query(wire.QuerySince),
		untilFlag().Query(wire.QueryUntil),
		cmdutil.LimitFlag(),
		cmdutil.CursorFlag(),
	}
}
