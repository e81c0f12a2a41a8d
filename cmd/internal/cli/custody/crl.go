package custody

import (
	"crypto/x509"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

// CRLFlag is --crl for the commands that import an existing CA's revocations.
func CRLFlag() cmdutil.Flag {
	return cmdutil.InputFile("crl", "import the CA's latest full CRL from `FILE` (PEM or DER)")
}

// ReadCRL reads the file of --crl and verifies that ca signed it.
func ReadCRL(s *cmdutil.Session, ca *x509.Certificate) (*pki.ExistingCRL, error) {
	b, err := s.ReadFile(s.String("crl"), pki.MaxExistingCRLFile)
	if err != nil {
		return nil, err
	}
	return pki.ReadExistingCRL(s.String("crl"), b, ca, time.Now())
}

// DescribeCRL returns the summary of a CRL that requests contain.
func DescribeCRL(list *pki.ExistingCRL) wire.ImportedCRL {
	return wire.ImportedCRL{SHA256: list.Info.SHA256, Number: list.Info.Number, ThisUpdate: wire.Time(list.Info.ThisUpdate), Entries: list.Info.Entries}
}

// UploadCRL sends a CRL in batches. Batches are idempotent, so a retry starts over and needs no
// --request-id. --plan checks only the first batch. retry is the command to suggest after an error.
func UploadCRL(s *cmdutil.Session, c *client.Client, name string, list *pki.ExistingCRL, retry string) (*wire.Operation, error) {
	progress := s.StartProgress("importing the CRL")
	defer progress.Stop()
	if err := uploadCRLFile(s, c, name, list); err != nil {
		s.Notef("the CRL was not imported; to retry, run: %s", retry)
		return nil, err
	}
	for offset := 0; ; offset += wire.MaxCRLBatch {
		progress.Setf("%d of %d entries", offset, len(list.Entries))
		end := min(offset+wire.MaxCRLBatch, len(list.Entries))
		batch := wire.ImportCRL{CRL: DescribeCRL(list), Offset: uint64(offset)}
		for _, e := range list.Entries[offset:end] {
			batch.Entries = append(batch.Entries, wire.CRLEntry{Serial: e.Serial, RevokedAt: wire.Time(e.At), Reason: e.Reason, InvalidityAt: wire.Time(e.InvalidityAt)})
		}
		if s.Bool("plan") {
			return c.ImportCRL(s.Ctx, name, batch, client.Plan())
		}
		op, err := c.ImportCRL(s.Ctx, name, batch)
		if err != nil {
			s.Notef("imported %d of %d CRL entries; to retry, run: %s", offset, len(list.Entries), retry)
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
		_, err = c.ImportCRL(s.Ctx, name, wire.ImportCRL{CRL: DescribeCRL(list), Part: part}, opts...)
	}
	return err
}
