package certcmd

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"math/big"
	"os"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

// serialIssuerFlag is --issuer for the commands that take a serial number.
func serialIssuerFlag() cmdutil.Flag {
	return cmdutil.String("issuer", "search only `ISSUER`, if several imported CAs have used the same serial number").
		Complete(cmdutil.IssuerNames)
}

func issuerQuery(s *cmdutil.Session) []client.Option {
	if issuer := s.String("issuer"); issuer != "" {
		return []client.Option{client.Query(wire.QueryIssuer, issuer)}
	}
	return nil
}

// parseImportedSerial returns a hex serial number of any CA in canonical form, or "" for other text.
func parseImportedSerial(text string) string {
	serial, err := wire.ParseAnySerial(serialLabel.ReplaceAllString(strings.Trim(strings.TrimSpace(text), `"'`), ""))
	if err != nil {
		return ""
	}
	return string(serial)
}

// certificateOrImported extends certificateOf to the serial numbers of imported certificates. A
// file with such a name takes precedence.
func certificateOrImported(s *cmdutil.Session, arg string, acts bool) (named, error) {
	n, notFound := certificateOf(s, arg, acts)
	serial := parseImportedSerial(arg)
	if _, err := os.Stat(arg); notFound == nil || serial == "" || err == nil {
		return n, notFound
	}
	c, err := s.Client()
	if err != nil {
		return n, notFound
	}
	candidates := []string{serial}
	if decimal := asDecimal(serial); decimal != "" {
		candidates = append(candidates, decimal)
	}
	issuer := s.String("issuer")
	for _, serial := range candidates {
		found, err := c.Certificates(s.Ctx, client.Query(wire.QuerySerials, serial))
		switch {
		case wire.CodeOf(err) == wire.Invalid && issuer == "": // there is no imported CA
			return n, notFound
		case err != nil && wire.CodeOf(err) != wire.Invalid:
			return n, err
		case len(found.Items) > 0:
			return named{serial: serial}, nil
		}
	}
	const unknown = "%s has no record of a certificate with the hex serial number %s, and %.80q is not a file"
	if issuer == "" { // scripts expect a usage error, because arg may be a mistyped serial number or file
		return n, cmdutil.Usagef(unknown+": pass the certificate's file", "the cluster", serial, arg)
	}
	switch is, err := c.Issuer(s.Ctx, issuer); {
	case err != nil && wire.CodeOf(err) != wire.IssuerNotFound:
		return n, err
	case err != nil || is.Imported == nil: // only an imported CA can have such a serial number
		return n, notFound
	}
	return n, wire.Errorf(wire.CertificateNotFound, unknown, issuer, serial, arg).WithHint("pass the certificate's file")
}

// asDecimal returns the hex form of a canonical serial number that was meant as decimal, as OpenVPN
// logs it, or "". A short number stays hex, because a CA that counts may have issued both.
func asDecimal(serial string) string {
	const minBits = 48
	n, ok := new(big.Int).SetString(serial, 10)
	if !ok || n.BitLen() < minBits {
		return ""
	}
	return parseImportedSerial(n.Text(16))
}

// importedRow returns the record of an imported certificate, or the error notFound.
func importedRow(s *cmdutil.Session, c *client.Client, cert *x509.Certificate, notFound error) (*wire.Certificate, error) {
	found, err := c.Certificates(s.Ctx, client.Query(wire.QuerySerials, cert.SerialNumber.Text(16)))
	if err != nil && wire.CodeOf(err) != wire.Invalid { // which means that there is no imported CA
		return nil, err
	}
	fingerprint := fmt.Sprintf("%x", sha256.Sum256(cert.Raw))
	for _, row := range found.Items {
		if row.Imported && row.FingerprintSHA256 == fingerprint {
			return c.Certificate(s.Ctx, row.Serial, client.Query(wire.QueryIssuer, row.Issuer))
		}
	}
	return nil, notFound
}
