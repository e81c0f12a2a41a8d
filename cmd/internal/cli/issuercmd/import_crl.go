package issuercmd

import (
	"fmt"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdIssuerImportCRL() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "import-crl",
		Args:    "NAME",
		Summary: "import the CRL of a migrated CA, or of an issuer's external parent",
		Description: `
			Use this command to finish an interrupted import, or to add revocations that the
			previous CA made after the import. The command verifies the CRL and never removes a
			revocation. It waits until the nodes serve a CRL with the imported entries.

			A CRL may have up to 250,000 entries and be up to 64 MiB.

			With --parent, the CRL is from an external CA above the issuer, such as an offline
			root. Every node then serves it, and the CAs that it lists stop issuing. First import
			the issuer's certificate with its chain. This CRL needs a number and may be up to 64 KiB.`,
		Examples: []string{"chancery issuer import-crl old --crl old.crl", "chancery issuer import-crl partner --parent --crl root.crl"},
		Flags: []cmdutil.Flag{custody.CRLFlag().Required(), custody.OldCRLFlag(), operation.CRLWaitFlag(), operation.NoWaitIssuerFlag(),
			cmdutil.Bool("parent", "import the CRL of the external CA above the issuer")},
		Complete: []cmdutil.Completer{cmdutil.IssuerNames},
		Mutates:  true,
		Sentence: "Imported a CRL for {name}",
		Run:      importCRL,
	}
}

func importCRL(s *cmdutil.Session) error {
	if s.Bool("parent") {
		return importParentCRL(s)
	}
	is, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Issuer, s.Arg(0)))
	if err != nil {
		return err
	}
	if is.Imported == nil {
		return fmt.Errorf("issuer %s was created in this cluster, so it has no CRL to import; for the CRL of an external CA above it, add --parent", is.Name)
	}
	ca, err := userinput.CA("the response", []byte(is.Imported.PEM))
	if err != nil {
		return err
	}
	list, err := custody.ReadCRL(s, ca)
	if err != nil {
		return err
	}
	return finishImport(s, is.Name, list)
}

func importParentCRL(s *cmdutil.Session) error {
	if s.Bool("old-crl") {
		return cmdutil.Usagef("--old-crl cannot be combined with --parent")
	}
	file := s.String("crl")
	b, err := s.ReadFile(file, wire.MaxAdminBytes/2)
	if err != nil {
		return err
	}
	ders, err := userinput.CRLs(file, b)
	if err != nil {
		return err
	}
	if len(ders) != 1 {
		return fmt.Errorf("%s contains %d CRLs: import one at a time", file, len(ders))
	}
	// Nodes serve this CRL from the state, so no CRL has to be signed first.
	level := wire.Fenced
	if s.String("wait") == wire.Committed {
		level = wire.Committed
	}
	return operation.Run(s, level, cmdutil.WithName(s, (*client.Client).ImportParentCRL, wire.ImportParentCRL{CRL: ders[0]}))
}

// finishImport uploads a CRL and waits until the nodes serve the CA.
func finishImport(s *cmdutil.Session, name string, list *pki.ExistingCRL) error {
	op, err := uploadCRL(s, s.Conn, name, list)
	if err != nil {
		return err
	}
	op.Warnings = append(op.Warnings, list.Warnings...)
	return operation.FinishIssuer(s, name, op, nil, wire.Committed)
}

func importCRLHint(s *cmdutil.Session, name string) string {
	hint := "chancery issuer import-crl " + name + " --crl " + shell.Quote(s.String("crl"))
	if s.Bool("old-crl") {
		hint += " --old-crl"
	}
	return hint
}

func uploadCRL(s *cmdutil.Session, c *client.Client, name string, list *pki.ExistingCRL) (*wire.Operation, error) {
	custody.ExtendTimeout(s)
	return custody.UploadCRL(s, c, name, list, importCRLHint(s, name))
}
