package command

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func (c *CreateIssuer) checkImported() error {
	ca, sharing := c.Imported, c.Key.Sharing
	existingKey := sharing != nil && len(sharing.SPKI) > 0
	switch {
	case ca == nil && !existingKey:
		return nil
	case ca == nil || !existingKey || len(sharing.Chain) == 0:
		return errors.New("importing a CA requires both its key and its certificate")
	case c.Of == lifecycle.IssuingIssuer:
		return errors.New("an imported CA must be of kind root or external")
	case c.Terms.PathLen > ca.MaxPathLen:
		return fmt.Errorf("path length %d exceeds %d, the most that the CA's certificate chain allows", c.Terms.PathLen, ca.MaxPathLen)
	}
	err := text("subject", ca.Subject, true)
	if ca.ParentKID != "" {
		err = cmp.Or(err, checkKID(ca.ParentKID))
	}
	if ca.CRL != nil {
		err = cmp.Or(err, checkImportedCRL(ca.CRL))
	}
	return err
}

func checkImportedCRL(crl *lifecycle.ImportedCRL) error {
	switch {
	case crl.Number > lifecycle.MaxImportedCRLNumber:
		return fmt.Errorf("CRL number %d exceeds %d", crl.Number, lifecycle.MaxImportedCRLNumber)
	case crl.Entries > lifecycle.MaxImportedCRLEntries:
		return fmt.Errorf("the CRL has %d entries: at most %d can be imported", crl.Entries, lifecycle.MaxImportedCRLEntries)
	}
	return cmp.Or(hash("CRL hash", crl.SHA256), checkDates(crl.ThisUpdate))
}

func (in *intentLines) importedCA(ca *lifecycle.ImportedCA) {
	if ca == nil {
		return
	}
	in.text("imported-ca", ca.Subject)
	in.number("max-path-len", int64(ca.MaxPathLen))
	in.text("parent-kid", ca.ParentKID)
	in.flag("no-crl", ca.CRL == nil)
	if ca.CRL != nil {
		in.text("crl-sha256", hex.EncodeToString(ca.CRL.SHA256))
		in.number("crl-number", int64(ca.CRL.Number))
		in.text("crl-this-update", ca.CRL.ThisUpdate.String())
		in.text("crl-entries", strconv.FormatUint(ca.CRL.Entries, 10)) // also 0, which skips the upload
	}
}

// ImportCRL adds a batch of revocations from a CRL that an imported CA signed elsewhere. The CA
// signs nothing until the last batch of its first CRL has arrived. A batch may be retried.
type ImportCRL struct {
	Issuer  lifecycle.KeyID       `cbor:"1,keyasint"`
	CRL     lifecycle.ImportedCRL `cbor:"2,keyasint"`
	Offset  uint64                `cbor:"3,keyasint,omitempty"` // position of Entries[0] on the CRL
	Entries []lifecycle.CRLEntry  `cbor:"4,keyasint,omitempty"`
}

func (*ImportCRL) Kind() Kind { return KindImportCRL }

func (c *ImportCRL) Check() error {
	if c.Offset > c.CRL.Entries || uint64(len(c.Entries)) > c.CRL.Entries-c.Offset {
		return fmt.Errorf("%d entries at offset %d do not fit a CRL with %d entries", len(c.Entries), c.Offset, c.CRL.Entries)
	}
	for _, e := range c.Entries {
		_, err := lifecycle.ParseReason(string(e.Reason))
		if err = cmp.Or(err, e.Serial.Check(), checkDates(e.At, e.InvalidityAt)); err != nil {
			return err
		}
	}
	return cmp.Or(lifecycle.CheckName("issuer", string(c.Issuer)), checkImportedCRL(&c.CRL), count("CRL entries", len(c.Entries), MaxRevokeItems))
}
