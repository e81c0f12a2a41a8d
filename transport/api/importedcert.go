package api

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// importedCursor starts the cursors of imported certificates, which are listed after all
	// others. No cursor of the state contains a dot.
	importedCursor = "imported."
	// maxImportedLooks bounds the certificates that are parsed for one page.
	maxImportedLooks = 2000
)

// importedCAs returns the imported CA of an issuer, or of all issuers for "".
func (c *call) importedCAs(issuer string) []*lifecycle.CACert {
	return slices.DeleteFunc(c.snap.ImportedCAs(), func(ca *lifecycle.CACert) bool { return issuer != "" && string(ca.Issuer) != issuer })
}

// readableCAs removes the CAs whose certificates the caller may not read.
func (c *call) readableCAs(cas []*lifecycle.CACert) []*lifecycle.CACert {
	return slices.DeleteFunc(cas, func(ca *lifecycle.CACert) bool { return !c.reads().certificatesOf(ca.Issuer) })
}

// importedBySerial returns the imported certificates of cas that have a serial number. Text that
// is not a serial number matches none.
func (c *call) importedBySerial(cas []*lifecycle.CACert, text string) (found []*state.Imported, err error) {
	serial, invalid := wire.ParseAnySerial(text)
	for i := 0; invalid == nil && i < len(cas); i++ {
		cert, err := c.snap.ImportedCertificate(lifecycle.UntrackedID{KID: cas[i].KID, Serial: serial})
		if err != nil {
			return nil, err
		}
		if cert != nil {
			found = append(found, cert)
		}
	}
	return found, nil
}

// certificateOrImported returns the certificate whose serial number is in the path. Exactly one
// result is set. Without an issuer, a certificate that the cluster issued takes precedence, because
// an imported CA can copy any serial number.
func (c *call) certificateOrImported(issuer string) (*lifecycle.Certificate, *state.Imported, error) {
	row, missing := c.certificateRow()
	if row != nil && (issuer == "" || string(row.Issuer) == issuer) {
		return row, nil, missing
	}
	switch found, err := c.importedBySerial(c.importedCAs(issuer), c.name()); {
	case err != nil:
		return nil, nil, err
	case len(found) == 1:
		return nil, found[0], nil
	case len(found) > 1:
		return nil, nil, wire.Errorf(wire.Invalid, "%d imported CAs have issued a certificate with the serial %s", len(found), found[0].ID.Serial).
			WithHint("add --issuer NAME, or pass the certificate's file")
	case row != nil:
		return nil, nil, wire.Errorf(wire.CertificateNotFound, "issuer %.80q has no certificate with the serial %s", issuer, row.Serial)
	}
	return nil, nil, missing
}

// splitImported separates the serial numbers of an issuer's imported certificates from the rest.
func (c *call) splitImported(issuer string, serials []string) (imported []authority.PresentedCertificate, rest []string, err error) {
	if issuer == "" || len(serials) > command.MaxRevokeItems { // rejected later
		return nil, serials, nil
	}
	cas := c.importedCAs(issuer)
	for _, text := range serials {
		found, err := c.importedBySerial(cas, text)
		if err != nil {
			return nil, nil, err
		}
		if len(found) == 0 {
			rest = append(rest, text)
			continue
		}
		p, err := authority.PresentImported(c.snap.View, found[0])
		if err != nil {
			return nil, nil, err
		}
		imported = append(imported, p)
	}
	return imported, rest, nil
}

func (c *call) importedCertificate(imported *state.Imported, row *lifecycle.Certificate, renewal health.CertificateRenewal) wire.Certificate {
	w, sum := c.certificate(row, renewal), sha256.Sum256(imported.DER)
	w.Serial, w.Imported, w.FingerprintSHA256 = string(imported.ID.Serial), true, hex.EncodeToString(sum[:])
	c.applyLimits(&w, row, imported.DER) // row has no purposes
	return w
}

func (c *call) showImported(imported *state.Imported) (any, error) {
	row, cert, err := health.ImportedRow(c.snap.View, imported)
	if err != nil {
		return nil, err
	}
	if err := c.checkReadsCertificate(row); err != nil {
		return nil, err
	}
	renewal, err := c.validity().RenewalOfImported(imported.ID, row)
	if err != nil {
		return nil, err
	}
	w := c.importedCertificate(imported, row, renewal)
	w.Position, w.AsOf = new(transport.Position(c.snap.Position())), wire.AsTime(c.snap.AsOf)
	below, root := pathPEM(issuing.Chain(c.snap.View, c.snap.CACertByKID(row.IssuerKID)))
	w.PEM, w.ChainPEM = pemOf(imported.DER), below+root
	w.CRLURL, w.OCSPURL = first(cert.CRLDistributionPoints), first(cert.OCSPServer)
	return w, nil
}

// importedOf returns the imported certificates that have one of the serial numbers, and the texts
// that may still be serial numbers of the cluster's own certificates.
func (c *call) importedOf(serials []string) (items []wire.Certificate, rest []string, err error) {
	cas := c.importedCAs("")
	if len(cas) == 0 || len(serials) > wire.MaxSerials { // rejected later
		return nil, serials, nil
	}
	cas = c.readableCAs(cas)
	for _, text := range serials {
		found, err := c.importedBySerial(cas, text)
		if err != nil {
			return nil, nil, err
		}
		for _, imported := range found {
			row, _, err := health.ImportedRow(c.snap.View, imported)
			if err != nil {
				return nil, nil, err
			}
			renewal, err := c.validity().RenewalOfImported(imported.ID, row)
			if err != nil {
				return nil, nil, err
			}
			items = append(items, c.importedCertificate(imported, row, renewal))
		}
		_, notOwn := lifecycle.ParseSerial(text)
		if _, invalid := wire.ParseAnySerial(text); notOwn == nil || invalid != nil {
			rest = append(rest, text)
		}
	}
	return items, rest, nil
}

// appendImported fills a page with the imported certificates that match q, starting at q.Cursor if
// that is an importedCursor. An imported certificate has no requester, profile or node.
func (c *call) appendImported(list *wire.List[wire.Certificate], q state.CertQuery, onlyLate bool) error {
	if q.Requester != "" || q.Person != "" || q.Profile != "" || q.Node != "" || q.Derived != nil {
		return nil
	}
	cas := c.readableCAs(c.importedCAs(string(q.Issuer)))
	var from lifecycle.RawSerial
	if position, ok := strings.CutPrefix(q.Cursor, importedCursor); ok {
		kid, serial, _ := strings.Cut(position, ".")
		i := slices.IndexFunc(cas, func(ca *lifecycle.CACert) bool { return ca.KID == kid })
		if from = lifecycle.RawSerial(serial); i < 0 || from.Check() != nil {
			return wire.Errorf(wire.Invalid, "cursor: %v", state.ErrCursor)
		}
		cas = cas[i:]
	}
	endsAfter, endsBefore, err := c.endRange()
	if err != nil {
		return err
	}
	// Matching can read cold rows, so it must not happen during the iteration.
	for looks := 0; len(cas) > 0; {
		var chunk []*state.Imported
		err := c.snap.EachImportedCertificate(lifecycle.UntrackedID{KID: cas[0].KID, Serial: from}, func(imported *state.Imported) bool {
			chunk = append(chunk, imported)
			return len(chunk) <= state.DefaultCertPage
		})
		if err != nil {
			return err
		}
		if len(chunk) > state.DefaultCertPage {
			from, chunk = chunk[state.DefaultCertPage].ID.Serial, chunk[:state.DefaultCertPage]
		} else {
			from, cas = "", cas[1:]
		}
		for _, imported := range chunk {
			if looks++; len(list.Items) >= q.Limit || looks > maxImportedLooks {
				list.Next = wire.Text(importedCursor + imported.ID.KID + "." + string(imported.ID.Serial))
				return c.validity().Err()
			}
			row, _, err := health.ImportedRow(c.snap.View, imported)
			if err != nil {
				return err
			}
			if !matchesImported(&q, row) || !c.endsWithin(row, endsAfter, endsBefore) {
				continue
			}
			renewal, err := c.validity().RenewalOfImported(imported.ID, row)
			if err != nil {
				return err
			}
			omitted := (q.ToRenew && renewal.Replaced) || (onlyLate && !renewal.Late)
			if !omitted {
				list.Items = append(list.Items, c.importedCertificate(imported, row, renewal))
				if warning := renewal.Warning(); warning != "" && !slices.Contains(list.Warnings, warning) {
					list.Warnings = append(list.Warnings, warning)
				}
			}
		}
	}
	return c.validity().Err()
}

func matchesImported(q *state.CertQuery, row *lifecycle.Certificate) bool {
	return (len(q.States) == 0 || slices.Contains(q.States, row.State)) && row.NotAfter >= q.From && (q.To == 0 || row.NotAfter <= q.To) && q.HasName(row)
}
