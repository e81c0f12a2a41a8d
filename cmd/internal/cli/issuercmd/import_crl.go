package issuercmd

import (
	"crypto/x509"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

func crlFlag() cmdutil.Flag {
	return cmdutil.InputFile("crl", "import the CA's latest full CRL from `FILE` (PEM or DER)")
}

func newCmdIssuerImportCRL() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "import-crl",
		Args:    "NAME",
		Summary: "import the CRL of a CA that you migrated to Chancery",
		Description: `
			Use this command to finish an interrupted import, or to add revocations that the
			previous CA made after the import. The command verifies the CRL and never removes a
			revocation. It waits until the nodes serve a CRL with the imported entries.

			A CRL may have up to 250,000 entries and be up to 64 MiB.`,
		Examples: []string{"chancery issuer import-crl old --crl old.crl"},
		Flags:    []cmdutil.Flag{crlFlag().Required(), operation.CRLWaitFlag(), operation.NoWaitIssuerFlag()},
		Complete: []cmdutil.Completer{cmdutil.IssuerNames},
		Mutates:  true,
		Run:      importCRL,
	}
}

func importCRL(s *cmdutil.Session) error {
	is, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Issuer, s.Arg(0)))
	if err != nil {
		return err
	}
	if is.Imported == nil {
		return fmt.Errorf("issuer %s was created in this cluster, so it has no CRL to import", is.Name)
	}
	ca, err := userinput.CA("the response", []byte(is.Imported.PEM))
	if err != nil {
		return err
	}
	list, err := readCRL(s, ca)
	if err != nil {
		return err
	}
	return finishImport(s, is.Name, list)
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
	return "chancery issuer import-crl " + name + " --crl " + s.String("crl")
}

// readCRL reads the file of --crl and verifies that ca signed it.
func readCRL(s *cmdutil.Session, ca *x509.Certificate) (*pki.ExistingCRL, error) {
	b, err := s.ReadFile(s.String("crl"), pki.MaxExistingCRLFile)
	if err != nil {
		return nil, err
	}
	return pki.ReadExistingCRL(s.String("crl"), b, ca, time.Now())
}

func describeCRL(list *pki.ExistingCRL) wire.ImportedCRL {
	return wire.ImportedCRL{SHA256: list.Info.SHA256, Number: list.Info.Number, ThisUpdate: wire.Time(list.Info.ThisUpdate), Entries: list.Info.Entries}
}

// uploadCRL sends a CRL in batches. Batches are idempotent, so a retry starts over and needs no
// --request-id. --plan checks only the first batch.
func uploadCRL(s *cmdutil.Session, c *client.Client, name string, list *pki.ExistingCRL) (*wire.Operation, error) {
	custody.ExtendTimeout(s)
	progress := s.StartProgress("importing the CRL")
	defer progress.Stop()
	if err := uploadCRLFile(s, c, name, list); err != nil {
		s.Notef("the CRL was not imported; to retry, run: %s", importCRLHint(s, name))
		return nil, err
	}
	for offset := 0; ; offset += wire.MaxCRLBatch {
		progress.Setf("%d of %d entries", offset, len(list.Entries))
		end := min(offset+wire.MaxCRLBatch, len(list.Entries))
		batch := wire.ImportCRL{CRL: describeCRL(list), Offset: uint64(offset)}
		for _, e := range list.Entries[offset:end] {
			batch.Entries = append(batch.Entries, wire.CRLEntry{Serial: e.Serial, RevokedAt: wire.Time(e.At), Reason: e.Reason, InvalidityAt: wire.Time(e.InvalidityAt)})
		}
		if s.Bool("plan") {
			return c.ImportCRL(s.Ctx, name, batch, client.Plan())
		}
		op, err := c.ImportCRL(s.Ctx, name, batch)
		if err != nil {
			s.Notef("imported %d of %d CRL entries; to retry, run: %s", offset, len(list.Entries), importCRLHint(s, name))
		}
		if err != nil || end == len(list.Entries) {
			return op, err
		}
	}
}

// uploadCRLFile sends the CRL itself if the leader has to verify it.
func uploadCRLFile(s *cmdutil.Session, c *client.Client, name string, list *pki.ExistingCRL) error {
	is, err := c.Issuer(s.Ctx, name)
	if err != nil || is.Imported == nil || !is.Imported.NeedsCRLFile {
		return err
	}
	var opts []client.Option
	if s.Bool("plan") {
		opts = append(opts, client.Plan())
	}
	const size = wire.MaxAdminBytes / 2 // leaves room for base64
	for offset := 0; offset < len(list.DER) && err == nil; offset += size {
		end := min(offset+size, len(list.DER))
		part := &wire.CRLPart{Offset: uint64(offset), Data: list.DER[offset:end], Last: end == len(list.DER)}
		_, err = c.ImportCRL(s.Ctx, name, wire.ImportCRL{CRL: describeCRL(list), Part: part}, opts...)
	}
	return err
}
