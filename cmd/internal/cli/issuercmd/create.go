package issuercmd

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdIssuerCreate() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "create",
		Args:    "NAME",
		Summary: "create or import a certificate authority",
		Description: `
			By default, the command creates a root CA called NAME-root and an issuing CA below it.
			Use --root, --parent or --external to create a single CA instead. Every node holds the CA
			keys, so they survive the loss of a node, and the cluster's kit can restore them.

			To import an existing CA, pass its key and certificate with --file. If the key is in an
			HSM, pass its PKCS#11 URI with --object, and pass the CA's certificate file with
			--public-key. Either way, pass the CA's latest CRL with --crl, or use --no-crl if the CA
			has never revoked a certificate.

			The command waits up to 20 seconds for every reachable node to serve the new CA, and
			prints a warning if a node is not ready.`,
		Examples: []string{
			"chancery issuer create corp --owner pki@example.com --reason 'internal TLS' --permit-dns corp.test",
			"chancery issuer create acme --root --cn 'Acme Root' --subject C=DE --subject O=Acme --owner pki --reason TLS",
			"chancery issuer create web --parent acme --owner pki --reason TLS",
			"chancery issuer create old --file ca.p12 --password-file pw --crl old.crl --owner pki --reason TLS",
		},
		Flags: slices.Concat([]cmdutil.Flag{
			cmdutil.Text("owner", "record `OWNER` as the person or team responsible for the CA").Required(),
			cmdutil.Text("reason", "record `TEXT` as the business reason for the CA").Required(),
			cmdutil.Bool("root", "create a self-signed root CA"),
			cmdutil.String("parent", "create an intermediate CA signed by `ISSUER`").Complete(cmdutil.IssuerNames),
			cmdutil.Bool("external",
				"create an intermediate CA signed outside Chancery; continue with 'chancery issuer csr'"),
			cmdutil.Enum("custody", "store the private keys according to `MODE`",
				lifecycle.Shared, lifecycle.Singleton, lifecycle.Distributed).
				Explain(map[string]string{
					string(lifecycle.Shared):      "the same key pair on every node, with a recovery copy for the cluster's kit",
					string(lifecycle.Singleton):   "one key pair on one node; only for a root",
					string(lifecycle.Distributed): "a separate key pair on each node; a root above it is a singleton",
				}).DefaultText("shared"),
			cmdutil.String("node", "store the root's key only on `NODE`; --custody=shared allows several nodes, separated by commas").List().
				DefaultText("every signing node").Complete(cmdutil.NodeNames),
			cmdutil.AlgorithmFlag(lifecycle.ES256, lifecycle.ES384, lifecycle.RS256, lifecycle.PS256).Lenient(),
			cmdutil.Int("bits", "generate an RSA key of `N` bits, 3072 or 4096", 0).DefaultText("3072"),
		}, custody.IssuerFlags(), []cmdutil.Flag{
			custody.CRLFlag(),
			custody.OldCRLFlag(),
			cmdutil.Bool("no-crl", "import an existing CA without a CRL; use only if it has never revoked a certificate"),
			operation.NoWaitIssuerFlag(),
			operation.BreakGlassFlag(),
		}, caCertificateFlags()),
		Mutates:  true,
		Sentence: "Created issuer {name}",
		Run:      createIssuer,
	}
}

// creation is one run of issuer create.
type creation struct {
	s        *cmdutil.Session
	c        *client.Client
	request  wire.CreateIssuer
	source   *custody.Source  // nil unless the flags request a shared key
	crl      *pki.ExistingCRL // of an existing CA
	warnings []string         // for JSON and YAML output

	textWarnings []string           // not yet shown in the text format
	root         *wire.CreateIssuer // nil unless this run created the parent

	custodies map[string]wire.NewCustody // that the cluster has reported, by issuer
}

func createIssuer(s *cmdutil.Session) (err error) {
	cr := &creation{s: s, custodies: map[string]wire.NewCustody{}}
	defer func() {
		s.Warn(cr.warnings) // an error can keep them from reaching the result
		if s.ReplacesReceipts() {
			s.Warn(cr.textWarnings)
			if err != nil && cr.root != nil {
				s.Notef("the root %s was created, and a retry will use it", cr.root.Name)
			}
		}
	}()
	if err := cr.readFlags(); err != nil {
		return err
	}
	if cr.c, err = s.Client(); err != nil {
		return err
	}
	in := cr.request
	cr.warn(pki.CACommonNameWarnings(in.Terms.CommonName, "--subject"))
	if cr.awaitsCRL() {
		return finishImport(s, in.Name, cr.crl)
	}
	if s.IsSet("file") && !s.IsSet("escrow") && !s.Bool("no-escrow") {
		cr.warn([]string{"without --escrow, Chancery stores no recovery copy of the CA's key: keep " + s.String("file") + ", because you need it to give the key to another node"})
	}
	if in.Kind == lifecycle.IssuingIssuer && s.String("parent") == "" {
		if proceed, err := cr.createRoot(); !proceed {
			return err
		}
	}
	op, err := cr.send(in, operation.WaitOptions(s, wire.Activated)...)
	if cr.crl != nil && !s.Bool("plan") {
		if err != nil { // FinishIssuer might find that it succeeded, but the CRL is still missing
			return err
		}
		if op, err = cr.uploadWhenActive(op); err != nil {
			return err
		}
	}
	if op != nil {
		op.Warnings = append(cr.warnings, op.Warnings...)
	}
	return operation.FinishIssuerWith(s, cr.summarize, in.Name, op, err, wire.Activated)
}

func (cr *creation) readFlags() (err error) {
	s, in := cr.s, &cr.request
	*in = wire.CreateIssuer{Name: s.Arg(0), Kind: lifecycle.IssuingIssuer, Parent: s.String("parent"), Alg: s.String("alg"),
		Bits: s.Int("bits"), Owner: s.String("owner"), Reason: s.String("reason"), NoCRL: s.Bool("no-crl")}
	if err := lifecycle.CheckName("issuer", in.Name); err != nil {
		return cmdutil.Usagef("%v", err)
	}
	if in.Terms, err = terms(s, lifecycle.IssuerTerms{}); err != nil {
		return err
	}
	existing, hasCRL := s.String("file") != "" || s.String("object") != "", s.String("crl") != ""
	mode, unshared := lifecycle.Custody(s.String("custody")), lifecycle.Distributed
	switch {
	case s.Bool("root") && (in.Parent != "" || s.Bool("external")), in.Parent != "" && s.Bool("external"):
		return cmdutil.Usagef("choose one of --root, --parent and --external")
	case existing && in.Parent != "":
		return cmdutil.Usagef("--parent does not apply to an existing CA: its certificate determines the parent")
	case existing && hasCRL == in.NoCRL:
		return cmdutil.Usagef("an existing CA requires either --crl FILE, or --no-crl if it has never revoked a certificate")
	case !existing && (hasCRL || in.NoCRL):
		return cmdutil.Usagef("--crl and --no-crl require --file or --object")
	case s.Bool("old-crl") && !hasCRL:
		return cmdutil.Usagef("--old-crl requires --crl")
	case s.Bool("root"):
		in.Kind, unshared = lifecycle.RootIssuer, lifecycle.Singleton
	case s.Bool("external"):
		in.Kind = lifecycle.ExternalIssuer
	case existing:
		in.Kind = ""
	case in.Parent == "":
		in.Parent = in.Name + "-root"
	}
	if mode != "" && mode != lifecycle.Shared && (existing || mode != unshared) {
		return cmdutil.Usagef("this CA cannot have %s custody: use --custody shared, or omit the flag", mode)
	}
	if cr.source, err = custody.Load(s, existing || mode == lifecycle.Shared, commaList(s.String("node"))); cr.source == nil {
		return err
	}
	in.Sharing = cr.source.Sharing
	if existing {
		return cr.readExistingCA()
	}
	return nil
}

// readExistingCA verifies the CRL before anything is created.
func (cr *creation) readExistingCA() (err error) {
	if len(cr.source.Chain) == 0 {
		return cmdutil.Usagef("the CA's certificate is missing: include it in --file, or pass it with --public-key")
	}
	if !cr.s.IsSet("alg") {
		cr.request.Alg = "" // the key determines it
	}
	if cr.request.NoCRL {
		return nil
	}
	if cr.crl, err = custody.ReadCRL(cr.s, cr.source.Chain[0]); err != nil {
		return err
	}
	cr.request.CRL = new(custody.DescribeCRL(cr.crl))
	cr.warn(cr.crl.Warnings)
	return nil
}

// awaitsCRL reports whether an earlier run created this CA and only its CRL is missing.
func (cr *creation) awaitsCRL() bool {
	if cr.crl == nil {
		return false
	}
	is, err := cr.c.Issuer(cr.s.Ctx, cr.request.Name)
	if err != nil || is.Imported == nil || is.Imported.MissingEntries == 0 || len(is.Holders) == 0 {
		return false
	}
	cert, err := userinput.CA("the response", []byte(is.Imported.PEM))
	return err == nil && cert.Equal(cr.source.Chain[0])
}

// warn prints warnings on stderr, or saves them for structured output.
func (cr *creation) warn(warnings []string) {
	if cr.s.Format == output.FormatJSON || cr.s.Format == output.FormatYAML {
		cr.warnings = append(cr.warnings, warnings...)
	}
	for _, w := range warnings {
		cr.s.Receiptf("warning: %s", w)
	}
	cr.textWarnings = append(cr.textWarnings, warnings...)
}

// addCustody adds the flags' choice against sharing to the request for one issuer. Without such a choice,
// the cluster decides.
func (cr *creation) addCustody(in *wire.CreateIssuer) error {
	if cr.source != nil {
		return nil
	}
	in.Custody = lifecycle.Custody(cr.s.String("custody"))
	if in.Kind == lifecycle.RootIssuer {
		in.Node = cr.s.String("node")
		if in.Custody != "" || in.Node != "" {
			in.Custody = lifecycle.Singleton
		}
	}
	cluster, err := cr.c.Cluster(cr.s.Ctx)
	if err != nil || cluster.Format >= command.Format10 {
		return err
	}
	// The leader may not know the field, or choose a root's node. It shares nothing by default.
	in.Custody = ""
	if in.Kind == lifecycle.RootIssuer {
		in.Node, err = holder(cr.s, cr.c, in.Node)
		cr.custodies[in.Name] = wire.NewCustody{Mode: lifecycle.Singleton, Node: in.Node}
	}
	return err
}

// isShared reports whether an issuer that this run has sent is shared.
func (cr *creation) isShared(name string) bool {
	return cr.source != nil || cr.custodies[name].Mode == lifecycle.Shared
}

// send creates one issuer.
func (cr *creation) send(in wire.CreateIssuer, opts ...client.Option) (*wire.Operation, error) {
	if err := cr.addCustody(&in); err != nil {
		return nil, err
	}
	if cr.source == nil && cr.s.String("custody") != "" { // addCustody may have believed a node's claim of an older format
		opts = append(slices.Clip(opts), client.RefuseSharedCA())
	}
	op, err := cr.source.Create(cr.s, cr.c, in.Name, func(o ...client.Option) (*wire.Operation, error) {
		return cr.c.CreateIssuer(cr.s.Ctx, in, o...)
	}, opts...)
	if op != nil && op.Custody != nil {
		cr.custodies[in.Name] = *op.Custody
	}
	if op != nil && (in.Kind == lifecycle.RootIssuer || cr.isShared(in.Name)) {
		cr.warn(op.Warnings)
		op.Warnings = nil
	}
	return op, err
}

// awaitActive waits until a new key is active, unless its creation has failed or needs approval.
func (cr *creation) awaitActive(op *wire.Operation) (*wire.Operation, error) {
	switch {
	case op.Status == wire.PendingApproval:
		return nil, operation.PendingApprovalError(op)
	case op.Error != nil:
		return nil, op.Error
	case op.Complete:
		return op, nil
	}
	return operation.Follow(cr.s, cr.c, op, wire.Activated)
}

func (cr *creation) uploadWhenActive(op *wire.Operation) (*wire.Operation, error) {
	name := cr.request.Name
	if op.Status == wire.PendingApproval {
		cr.s.Notef("the proposal covers only this CRL; if it is more than an hour old after the approval, add --old-crl, then import a new CRL with chancery issuer import-crl")
		if cr.request.Sharing.Object != "" { // an import is resumed by repeating the command
			op.Next = append(op.Next, importCRLHint(cr.s, name))
		}
		return op, nil
	}
	op, err := cr.awaitActive(op)
	if err != nil {
		return op, err
	}
	imported, err := uploadCRL(cr.s, cr.c, name, cr.crl)
	if err == nil {
		cr.warn(imported.Warnings)
	}
	return op, err
}

// createRoot creates the default parent unless it exists, and reports whether to continue with
// the intermediate. The cluster cannot plan an intermediate whose root does not exist yet.
func (cr *creation) createRoot() (proceed bool, err error) {
	s, below := cr.s, cr.request
	if err := pki.CheckTerms(new(below.Terms.Over(lifecycle.DefaultIssuerTerms(below.Kind, below.Name)))); err != nil {
		return false, err
	}
	if found, err := cr.c.Issuer(s.Ctx, below.Parent); err == nil {
		if cr.source != nil && found.Custody != lifecycle.Shared {
			cr.warn([]string{"the existing root " + found.Name + " is not shared, so the new CA still depends on that root's node"})
		}
		return true, nil
	}
	root := below
	root.Name, root.Kind, root.Parent, root.Terms = below.Parent, lifecycle.RootIssuer, "", &wire.IssuerTerms{Organization: below.Terms.Organization, Subject: below.Terms.Subject}
	if below.Terms.CommonName != "" {
		root.Terms.CommonName = below.Terms.CommonName + " root"
	}
	if s.Bool("plan") {
		op, err := cr.send(root, client.Plan())
		if err == nil {
			s.Notef("root %s would be created %s, with %s below it", root.Name, cr.placeOf(root.Name), below.Name)
			op.Warnings = cr.warnings
		}
		s.Object = root.Name
		return false, operation.Finish(s, op, err, wire.Activated)
	}
	var opts []client.Option // --request-id belongs to the intermediate
	if why := s.String("break-glass"); why != "" {
		opts = append(opts, client.BreakGlass(why))
	}
	op, err := cr.send(root, opts...)
	if err == nil && cr.isShared(root.Name) { // a shared root is deleted again if its distribution fails
		if op.Status == wire.PendingApproval {
			s.Notef("once root %s is approved, run this command again to create %s", root.Name, below.Name)
		}
		_, err = cr.awaitActive(op)
	}
	if err != nil {
		return false, fmt.Errorf("create the root %s: %w", root.Name, err)
	}
	s.Receiptf("created root %s %s", root.Name, cr.placeOf(root.Name))
	cr.root = &root
	return true, nil
}

// placeOf describes where the key of a root that this run has sent is stored.
func (cr *creation) placeOf(root string) string {
	if cr.isShared(root) {
		return "with shared custody"
	}
	return "on node " + cr.custodies[root].Node
}
