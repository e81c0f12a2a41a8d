package issuercmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdIssuer returns the issuer command group.
func NewCmdIssuer() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "issuer",
		Category: cmdutil.CategoryCertificates,
		Summary:  "manage certificate authorities",
		Subcommands: []*cmdutil.Command{
			newCmdIssuerCreate(),
			newCmdIssuerSet(),
			newCmdIssuerList(),
			newCmdIssuerShow(),
			newCmdIssuerCSR(),
			newCmdIssuerImport(),
			newCmdIssuerImportCRL(),
			newCmdIssuerCrossSign(),
			newCmdIssuerMove(),
			newCmdIssuerAffected(),
		},
	}
}

func newCmdIssuerList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "list",
		Summary:  "list issuers",
		Examples: []string{"chancery issuer list"},
		Flags: []cmdutil.Flag{
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: listIssuers,
	}
}

func listIssuers(s *cmdutil.Session) error {
	header := []string{"NAME", "KIND", "PARENT", "CA CERTIFICATES", "ISSUED", "ON CRL", "ALG", "OWNER", "CUSTODY", "PROVENANCE", "HOLDERS", "CHAIN EXPIRES"}
	const columns = 6
	if !s.IsText() {
		return cmdutil.ListAction((*client.Client).Issuers, output.View{Columns: columns, Header: header}, issuerCells)(s)
	}
	// A terminal also gets the last column, the expiry.
	shown := func(row []string) []string { return slices.Concat(row[:columns], row[len(row)-1:]) }
	cells := func(is wire.Issuer) []string { return shown(issuerCells(is)) }
	return cmdutil.ListAction((*client.Client).Issuers, output.View{Header: shown(header)}, cells)(s)
}

// holder returns the node that is to hold the root key.
func holder(s *cmdutil.Session, c *client.Client, name string) (string, error) {
	if name != "" {
		return name, nil
	}
	l, err := c.Nodes(s.Ctx)
	if err != nil {
		return "", err
	}
	for _, n := range l.Items {
		if slices.Contains(n.Roles, "signer") {
			return n.Name, nil
		}
	}
	return "", cmdutil.Usagef("no node has the signer role: chancery node promote NAME")
}

func issuerCells(is wire.Issuer) []string {
	var certified, issued, listed uint64
	counted := map[string]bool{} // the holders of a shared key report the same counts
	for _, i := range is.Instances {
		if i.Subject != "" {
			certified++
		}
		if !counted[i.KID] {
			counted[i.KID], issued, listed = true, issued+i.Issued, listed+i.OnCRL
		}
	}
	return []string{is.Name, string(is.Kind), output.OrDash(is.Parent), fmt.Sprintf("%d/%d", certified, len(is.Instances)), fmt.Sprint(issued), fmt.Sprint(listed), is.Alg, is.Owner,
		string(is.Custody), string(is.Provenance), strings.Join(is.Holders, " "), chainExpiresCell(is)}
}

// chainExpiresCell returns the first expiry in the chains of the key pairs that an issuer signs with.
func chainExpiresCell(is wire.Issuer) string {
	var ends []wire.Time
	for _, i := range is.Instances {
		signs := i.State == lifecycle.Active.String() && i.Condition == lifecycle.Ready && i.Revocation == nil
		if signs && i.ChainNotAfter != 0 {
			ends = append(ends, i.ChainNotAfter)
		}
	}
	if len(ends) == 0 {
		return "-"
	}
	return output.Time(slices.Min(ends))
}

func newCmdIssuerShow() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "show",
		Args:     "NAME",
		Summary:  "show an issuer and its CA certificates",
		Examples: []string{"chancery issuer show corp --roots root.pem", "chancery issuer show corp --roots trust.p12"},
		Flags: []cmdutil.Flag{
			cmdutil.TrustFileFlag("roots", "the root certificates"),
			cmdutil.DERFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.IssuerNames},
		Run:      showIssuer,
	}
}

func showIssuer(s *cmdutil.Session) error {
	roots := cmdutil.TrustFile{Name: s.String("roots")}
	if err := cmp.Or(s.CheckDERFlag(roots.Name), s.CheckTrustFileName(roots)); err != nil {
		return err
	}
	is, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Issuer, s.Arg(0)))
	if err != nil {
		return err
	}
	if roots.Name != "" && is.RootsPEM == "" {
		if err := s.RemoveRevokedRoots(roots, is.RevokedRootKIDs); err != nil {
			return err
		}
	}
	if roots.Name != "" {
		switch {
		case is.RootsPEM == "" && is.Imported != nil && is.Imported.MissingEntries > 0:
			return fmt.Errorf("the import of %s is incomplete: chancery issuer import-crl %[1]s --crl FILE", is.Name)
		case is.RootsPEM == "" && is.RootElsewhere != "":
			return fmt.Errorf("the root of issuer %s is the external CA %s, whose certificate was not imported; to add it, import the full chain: chancery issuer import %s --file FILE", is.Name, is.RootElsewhere, is.Name)
		case is.RootsPEM == "" && is.Kind == lifecycle.ExternalIssuer:
			return fmt.Errorf("issuer %s has no valid CA certificate; request one with chancery issuer csr %s, or with a kit: chancery ceremony request --out FILE", is.Name, is.Name)
		case is.RootsPEM == "" && len(is.RevokedRootKIDs) > 0:
			return fmt.Errorf("%s has none of the cluster's revoked roots now, but issuer %s has no valid CA certificate, so no root was added; see: chancery status", roots.Name, is.Name)
		case is.RootsPEM == "":
			return fmt.Errorf("issuer %s has no valid CA certificate; if it was just created, retry shortly, otherwise see: chancery status", is.Name)
		case is.RootElsewhere != "":
			s.Notef("the file omits the external root %s", is.RootElsewhere)
		}
		if err := s.UpdateTrustFile(roots, is.RootsPEM, is.RevokedRootKIDs); err != nil {
			return err
		}
	}
	v := output.View{Value: is, Names: []string{is.Name}}
	v.AddField("issuer", is.Name)
	v.AddField("kind", string(is.Kind))
	v.AddField("parent", output.OrDash(is.Parent))
	if is.RootElsewhere != "" {
		v.AddField("root", is.RootElsewhere+", elsewhere")
	}
	v.AddField("algorithm", is.Alg)
	v.AddField("owner", is.Owner)
	v.AddField("business reason", is.Reason)
	v.AddField("CRL", fmt.Sprintf("every %s, valid %s", is.Terms.CRLEvery, is.Terms.CRLValid))
	if len(is.Terms.ACME) > 0 {
		v.AddField("ACME profiles", strings.Join(is.Terms.ACME, ", "))
	}
	for _, i := range is.Instances {
		text := "no CA certificate yet"
		if i.Subject != "" {
			text = fmt.Sprintf("%s until %s, %d issued, %d on CRL %d", instanceSubject(s, i), output.Time(i.NotAfter), i.Issued, i.OnCRL, i.CRLNumber)
		}
		if i.ChainNotAfter != 0 && i.ChainNotAfter < i.NotAfter {
			text += ", but its chain expires at " + output.Time(i.ChainNotAfter)
		}
		if i.Revocation != nil {
			text += fmt.Sprintf(", revoked %s (%s)", output.Time(i.Revocation.At), i.Revocation.Reason)
		}
		v.AddField(fmt.Sprintf("%s version %d", i.Node, i.Version), text)
	}
	for _, ca := range is.CAs {
		if ca.EarlierExpiry != 0 && !ca.Revoked {
			v.AddField("re-signed", fmt.Sprintf("an earlier certificate of version %d expires at %s: redistribute the root before then", ca.Version, output.Time(ca.EarlierExpiry)))
		}
	}
	addOrigin(&v, is)
	if len(is.Terms.Subject) > 0 {
		v.AddField("subject attributes", strings.Trim(fmt.Sprintf("%q", is.Terms.Subject), "[]"))
	}
	addConstraints(&v, is)
	if len(is.Terms.ExtendedUsage) > 0 {
		v.AddField("extended usage", strings.Join(is.Terms.ExtendedUsage, ", "))
	}
	return s.Print(v)
}

// instanceSubject returns the whole subject of a key pair's CA certificate. Programs get only the common
// name, as in the API.
func instanceSubject(s *cmdutil.Session, i wire.IssuerInstance) string {
	if !s.IsText() {
		return i.Subject
	}
	certs, err := userinput.Certificates("the response", []byte(i.PEM))
	if err != nil {
		return i.Subject
	}
	return pki.FormatSubject(certs[0].RawSubject)
}

// addConstraints describes the name constraints in an issuer's settings, and those of its CA
// certificates and roots that differ from them.
func addConstraints(v *output.View, is *wire.Issuer) {
	configured, bundle := describeConstraints(is.Terms.Names), is.RootsPEM
	v.AddField("name constraints", configured)
	for _, i := range slices.Backward(is.Instances) {
		bundle = i.PEM + bundle
	}
	certs, _ := userinput.Certificates("", []byte(bundle)) // there may be none yet
	var shown []string
	for _, c := range certs {
		text := describeConstraints(compose.NameConstraints(c))
		own := slices.ContainsFunc(is.Instances, func(i wire.IssuerInstance) bool { return i.Subject == "CN="+c.Subject.CommonName })
		if line := cmp.Or(text, "none") + " in " + userinput.FormatName(c.Subject); text != configured && (own || text != "") && !slices.Contains(shown, line) {
			v.AddField("certified constraints", line)
			shown = append(shown, line)
		}
	}
}

func describeConstraints(n lifecycle.NameConstraints) string {
	var parts []string
	for _, l := range []struct {
		label string
		names []string
	}{
		{"permitted DNS", n.PermittedDNS}, {"permitted IP", n.PermittedIPs}, {"permitted email", n.PermittedEmails}, {"permitted URI", n.PermittedURIs},
		{"excluded DNS", n.ExcludedDNS}, {"excluded IP", n.ExcludedIPs}, {"excluded email", n.ExcludedEmails}, {"excluded URI", n.ExcludedURIs},
	} {
		if len(l.names) > 0 {
			parts = append(parts, l.label+" "+strings.Join(l.names, ", "))
		}
	}
	return strings.Join(parts, "; ")
}

// addOrigin describes where an issuer's key and certificates come from.
func addOrigin(v *output.View, is *wire.Issuer) {
	v.AddField("custody", string(is.Custody))
	v.AddField("provenance", string(is.Provenance))
	v.AddField("holders", output.OrDash(strings.Join(is.Holders, ", ")))
	if ca := is.Imported; ca != nil && ca.CRL != nil {
		v.AddField("imported CRL", fmt.Sprintf("number %d, %d of %d entries", ca.CRL.Number, ca.CRL.Entries-ca.MissingEntries, ca.CRL.Entries))
	}
	for _, c := range is.CrossCertificates {
		text := fmt.Sprintf("serial %s until %s", c.Serial, output.Time(c.NotAfter))
		if c.Serial == "" {
			text = "not issued yet"
		} else if c.Revocation != nil {
			text += ", revoked " + output.Time(c.Revocation.At)
		}
		v.AddField("cross-signed", fmt.Sprintf("version %d by %s, %s", c.Version, c.By, text))
	}
}

func newCmdIssuerImport() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "import",
		Args:     "NAME",
		Summary:  "import a CA certificate from an external CA, or a re-signed root",
		Examples: []string{"chancery issuer import partner --file partner-n1.pem"},
		Flags: []cmdutil.Flag{
			cmdutil.InputFile("file", "read the CA certificate and, optionally, its chain from `FILE`, or - for stdin").
				Alias("f").Required(),
			cmdutil.ProposalCommentFlag(),
			operation.ApprovalWaitFlag(),
			operation.BreakGlassFlag(),
			operation.NoWaitIssuerFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.IssuerNames},
		Mutates:  true,
		Sentence: "Imported a CA certificate for {name}",
		Run:      importCACert,
	}
}

func importCACert(s *cmdutil.Session) error {
	certs, err := s.ReadCertificatePEM(s.String("file"))
	if err != nil {
		return err
	}
	in, level := wire.ImportCACert{Certificate: certs, Comment: s.String("comment")}, s.String("wait")
	op, err := cmdutil.Call(s, cmdutil.WithName(s, (*client.Client).ImportCACert, in), operation.WaitOptions(s, level)...)
	amend := func(sum *output.Summary, op *wire.Operation) {
		if s.IsText() && !op.Plan && op.Has(wire.Committed) {
			sum.Warn(chainExpiryWarning(s))
		}
	}
	return operation.FinishIssuerWith(s, amend, s.Arg(0), op, err, level)
}

// chainExpiryWarning returns "" unless a CA certificate of the issuer outlasts its chain.
func chainExpiryWarning(s *cmdutil.Session) string {
	is, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Issuer, s.Arg(0)))
	if err != nil {
		return fmt.Sprintf("cannot tell when its chain expires (%v): chancery issuer show %s", err, s.Arg(0))
	}
	var ends []wire.Time
	for _, i := range is.Instances {
		maySign := i.State == lifecycle.Active.String() || i.State == lifecycle.PreActivation.String()
		if maySign && i.Revocation == nil && i.ChainNotAfter != 0 && i.ChainNotAfter < i.NotAfter {
			ends = append(ends, i.ChainNotAfter)
		}
	}
	if len(ends) == 0 {
		return ""
	}
	end := slices.Min(ends)
	return fmt.Sprintf("A CA above %s expires %s (%s), before the issuer's own certificate. Verifiers then reject every certificate below it: chancery report renewals",
		is.Name, output.Relative(end.Time()), output.Time(end))
}

func newCmdIssuerAffected() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "affected",
		Args:     "NAME",
		Summary:  "list the certificates to reissue if a node is lost",
		Examples: []string{"chancery issuer affected corp --node n1"},
		Flags: []cmdutil.Flag{
			cmdutil.String("node", "show what to reissue if `NODE` is lost").Required().Complete(cmdutil.NodeNames),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.IssuerNames},
		Run:      listAffected,
	}
}

func listAffected(s *cmdutil.Session) error {
	viewOf := func(l wire.List[wire.Certificate]) output.View { return affectedView(s, l) }
	return cmdutil.PrintList(s, cmdutil.WithArg((*client.Client).Affected, s.Arg(0)), viewOf, client.Query(wire.QueryNode, s.String("node")))
}

func affectedView(s *cmdutil.Session, l wire.List[wire.Certificate]) output.View {
	v := output.View{Value: l, Columns: 7, Header: []string{"SERIAL", "NAMES", "REQUESTER", "UNTIL", "ISSUE AGAIN BY", "STATUS", "SUCCESSOR", "PROFILE"}}
	for _, c := range l.Items {
		by := "-"
		if c.Reissue != nil {
			by = output.Time(c.Reissue.By)
		}
		v.AddRow(c.Serial, c.Serial, s.NamesCell(&c), c.Requester, output.Time(c.NotAfter), by, c.Deadline.Status(c.Status), output.OrDash(string(c.ReplacedBy)), c.Profile)
	}
	return v
}
