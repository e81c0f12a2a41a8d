package custody

import (
	"crypto/x509"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxCRLAge limits how long the old CA could have revoked certificates that then become good.
const maxCRLAge = time.Hour

// CRLFlag is --crl for the commands that import an existing CA's revocations.
func CRLFlag() cmdutil.Flag {
	return cmdutil.InputFile("crl", "import the CA's latest full CRL from `FILE` (PEM or DER)")
}

// OldCRLFlag turns off the age limit of ReadCRL.
func OldCRLFlag() cmdutil.Flag {
	return cmdutil.Bool("old-crl", "accept a CRL that is expired or more than an hour old")
}

// ReadCRL reads the file of --crl, and verifies that ca signed it and that it is recent.
func ReadCRL(s *cmdutil.Session, ca *x509.Certificate) (*pki.ExistingCRL, error) {
	b, err := s.ReadFile(s.String("crl"), pki.MaxExistingCRLFile)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	list, err := pki.ReadExistingCRL(s.String("crl"), b, ca, now)
	if err != nil || s.Bool("old-crl") {
		return list, err
	}
	var problem string
	switch signed := wire.Time(list.Info.ThisUpdate); {
	case list.Expired:
		problem = "the CRL has expired"
	case now.Sub(signed.Time()) > maxCRLAge:
		problem = "the CRL of " + output.Time(signed) + " is more than an hour old"
	default:
		return list, nil
	}
	return nil, &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Message: s.String("crl") + ": " + problem + ", so it may lack revocations",
		Hint: "export a new CRL from the old CA, or add --old-crl if it has revoked nothing since"}}
}

// checkCRLOrder explains the cluster's rule that a CRL must not precede the last imported one.
func checkCRLOrder(file string, crl wire.ImportedCRL, is *wire.Issuer) error {
	if is.Imported == nil || is.Imported.CRL == nil {
		return nil
	}
	var problem string
	switch last := is.Imported.CRL; {
	case crl.ThisUpdate < last.ThisUpdate:
		problem = fmt.Sprintf("it was signed at %s, before %s", output.Time(crl.ThisUpdate), output.Time(last.ThisUpdate))
	case crl.Number < last.Number:
		problem = fmt.Sprintf("its CRL number is %d, below %d", crl.Number, last.Number)
	default:
		return nil
	}
	return wire.Errorf(wire.Invalid, "%s is older than the CRL that %s already imported: %s", file, is.Name, problem).
		WithHint("pass the CRL that you imported last, or export a new CRL from the old CA")
}

// DescribeCRL returns the summary of a CRL that requests contain.
func DescribeCRL(list *pki.ExistingCRL) wire.ImportedCRL {
	return wire.ImportedCRL{SHA256: list.Info.SHA256, Number: list.Info.Number, ThisUpdate: wire.Time(list.Info.ThisUpdate), Entries: list.Info.Entries}
}

// PlanCRL checks that the issuer would accept a CRL, without changing anything.
func PlanCRL(s *cmdutil.Session, c *client.Client, name string, list *pki.ExistingCRL) error {
	is, err := c.Issuer(s.Ctx, name)
	if err != nil {
		return err
	}
	if err := checkCRLOrder(s.String("crl"), DescribeCRL(list), is); err != nil {
		return err
	}
	_, err = c.ImportCRL(s.Ctx, name, wire.ImportCRL{CRL: DescribeCRL(list)}, client.Plan())
	return err
}

// UploadCRL sends a CRL in batches. Batches are idempotent, so a retry starts over and needs no
// --request-id. --plan checks only the first batch. retry is the command to suggest after an error.
func UploadCRL(s *cmdutil.Session, c *client.Client, name string, list *pki.ExistingCRL, retry string) (*wire.Operation, error) {
	progress := s.StartProgress("importing the CRL")
	defer progress.Stop()
	progress.SetTotal(int64(len(list.Entries)))
	is, err := c.Issuer(s.Ctx, name)
	if err == nil {
		if err := checkCRLOrder(s.String("crl"), DescribeCRL(list), is); err != nil {
			return nil, err
		}
		err = uploadCRLFile(s, c, is, list)
	}
	if err != nil {
		s.Notef("the CRL was not imported; to retry, run: %s", retry)
		return nil, err
	}
	var warnings []string // of all batches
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
			for _, warning := range warnings {
				s.Notef("warning: %s", warning)
			}
			return op, err
		}
		warnings = cmdutil.MergeWarnings(warnings, op.Warnings)
		if end == len(list.Entries) {
			op.Warnings = warnings
			return op, nil
		}
		progress.Advance(int64(end - offset))
	}
}

// uploadCRLFile sends the CRL itself if the leader has to verify it.
func uploadCRLFile(s *cmdutil.Session, c *client.Client, is *wire.Issuer, list *pki.ExistingCRL) (err error) {
	if is.Imported == nil || !is.Imported.NeedsCRLFile {
		return nil
	}
	var opts []client.Option
	if s.Bool("plan") {
		opts = append(opts, client.Plan())
	}
	const size = wire.MaxAdminBytes / 2 // leaves room for base64
	for offset := 0; offset < len(list.DER) && err == nil; offset += size {
		end := min(offset+size, len(list.DER))
		part := &wire.CRLPart{Offset: uint64(offset), Data: list.DER[offset:end], Last: end == len(list.DER)}
		_, err = c.ImportCRL(s.Ctx, is.Name, wire.ImportCRL{CRL: DescribeCRL(list), Part: part}, opts...)
	}
	return err
}
