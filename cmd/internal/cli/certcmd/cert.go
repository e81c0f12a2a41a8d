package certcmd

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdCert returns the cert command group.
func NewCmdCert() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "cert",
		Category: cmdutil.CategoryCertificates,
		Summary:  "issue, renew and revoke X.509 certificates",
		Subcommands: []*cmdutil.Command{
			newCmdCertIssue(),
			newCmdCertSign(),
			newCmdCertRenew(),
			newCmdCertList(),
			newCmdCertShow(),
			newCmdCertStatus(),
			newCmdCertRevoke(),
			newCmdCertRelease(),
			newCmdCertImport(),
		},
	}
}

// named is a certificate that an argument names.
type named struct {
	serial string            // "" if the certificate's serial number is not in the cluster's format
	cert   *x509.Certificate // nil = named by its serial number
	file   string
	all    []*x509.Certificate // in the file
}

// certificateOf reads an argument that is a serial number or the file of a certificate. acts
// has the same meaning as in certificateFile.
func certificateOf(s *cmdutil.Session, arg string, acts bool) (named, error) {
	if serial, err := parseSerial(arg); err == nil {
		return named{serial: serial.String()}, nil
	}
	if _, err := os.Stat(arg); arg != "-" && errors.Is(err, os.ErrNotExist) {
		return named{}, cmdutil.Usagef("%q is neither a serial (40 hex digits that begin with 01) nor a file", arg)
	}
	cert, all, err := s.ReadCertificateAndChain(arg, acts)
	if err != nil {
		return named{}, err
	}
	serial, ok := lifecycle.SerialOf(cert.SerialNumber.Bytes())
	if !ok {
		return named{cert: cert, file: arg, all: all}, nil
	}
	return named{serial.String(), cert, arg, all}, nil
}

// row returns the cluster's record of a certificate.
func row(s *cmdutil.Session, c *client.Client, n named) (*wire.Certificate, error) {
	if n.cert == nil {
		return c.Certificate(s.Ctx, n.serial, issuerQuery(s)...)
	}
	notFound := wire.Errorf(wire.CertificateNotFound, "this cluster has no record of the certificate in %s, %s", n.file, userinput.Described(n.cert)).
		WithHint("if one of its CA keys signed it, cert status and cert revoke still work")
	if n.serial == "" {
		return nil, notFound
	}
	row, err := c.Certificate(s.Ctx, n.serial)
	// A CA that signs outside the cluster can reuse the serial number of another certificate.
	other := err == nil && (hashDiffers(row.FingerprintSHA256, n.cert.Raw) || hasOtherKey(row, n.cert))
	if other || wire.CodeOf(err) == wire.CertificateNotFound || wire.CodeOf(err) == wire.Invalid { // or several imported CAs did
		return nil, notFound
	}
	return row, err
}

// hasOtherKey tells cert from a row without a fingerprint, such as that of an SSH certificate.
func hasOtherKey(row *wire.Certificate, cert *x509.Certificate) bool {
	return row.FingerprintSHA256 == "" && hashDiffers(row.SPKISHA256, cert.RawSubjectPublicKeyInfo)
}

// hashDiffers reports whether hash is set, and is not the hex SHA-256 of data.
func hashDiffers(hash string, data []byte) bool {
	return hash != "" && hash != fmt.Sprintf("%x", sha256.Sum256(data))
}

func newCmdCertList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "list",
		Summary: "list certificates",
		Description: `
			On a terminal, the table omits the cluster's own CA, OCSP responder and node certificates.
			Piped output and the other formats, such as -o wide, include them. To list the certificates with
			which the cluster tests consumers, add --profile test-identity.`,
		Examples: []string{
			"chancery cert list --leaf",
			"chancery cert list --status current --expires-before 7d",
		},
		Flags: slices.Concat([]cmdutil.Flag{
			cmdutil.Enum("status", "filter by `STATUS`",
				"good", "unverifiable", "unrevoked", "current", "late", "revoked", "on_hold", "expired", "announced").
				Explain(map[string]string{
					"good":         "neither expired nor revoked, and its chain verifies",
					"unverifiable": "rejected because of a CA in its chain",
					"unrevoked":    "good or unverifiable",
					"current":      "unrevoked and not yet replaced, through any protocol",
					"late":         "not replaced, and overdue for renewal, recently expired, or issued by a CA that is revoked or cannot update its CRL",
					"revoked":      "revoked permanently",
					"on_hold":      "revoked temporarily; undo with 'chancery cert release'",
					"expired":      "past its expiry date",
					"announced":    "requested, but not yet issued",
				}).Lenient().Query(wire.QueryState),
		}, filterFlags(), []cmdutil.Flag{
			cmdutil.FutureTime("expires-after", "select certificates that expire after `TIME`").Query(wire.QueryLasts),
			cmdutil.Bool("leaf", "hide CA and OCSP responder certificates"),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		}),
		Run: listCerts,
	}
}

func listCerts(s *cmdutil.Session) error {
	filters, err := s.Filters()
	if err != nil {
		return err
	}
	list, hidden := (*client.Client).Certificates, 0
	forPeople := s.IsText() || (s.Format == output.FormatTable && cmdutil.IsTerminal(s.Out))
	switch {
	case s.Bool("leaf"):
		list = cmdutil.Matching(s, list, func(c wire.Certificate) bool { return !c.CA && !isClusterCert(&c) })
	case forPeople && s.String("profile") == "": // scripts get every row
		list = cmdutil.Matching(s, list, func(c wire.Certificate) bool {
			if isClusterCert(&c) {
				hidden++
			}
			return !isClusterCert(&c)
		})
	}
	err = cmdutil.PrintList(s, list, func(l wire.List[wire.Certificate]) output.View { return certificatesView(s, l) }, filters...)
	if err == nil && hidden > 0 {
		s.Notef("not shown: %d of the cluster's own CA, OCSP responder and node certificates; to list them, add -o wide", hidden)
	}
	return err
}

// isClusterCert reports whether the cluster issued c to one of its own CAs, OCSP responders or nodes.
func isClusterCert(c *wire.Certificate) bool {
	return c.Profile == lifecycle.ProfileCA || c.Profile == lifecycle.ProfileOCSP || lifecycle.IsNodeTLS(c.Profile, c.Requester)
}

func certificatesView(s *cmdutil.Session, l wire.List[wire.Certificate]) output.View {
	v := output.View{Value: l, Columns: 6, Header: []string{"SERIAL", "NAMES", "STATUS", "UNTIL", "ISSUER", "REQUESTER", "PROFILE", "NODE", "PERSON"}}
	for _, c := range l.Items {
		v.AddRow(c.Serial, c.Serial, s.NamesCell(&c), c.Deadline.Status(c.Status), output.Time(c.End()), c.Issuer, c.Requester, c.Profile, c.IssuerNode, output.OrDash(string(c.PersonID)))
	}
	return v
}

func certNames(c *wire.Certificate) string { return strings.Join(cmdutil.AllNames(c), " ") }

func newCmdCertShow() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "show",
		Args:     "SERIAL|FILE",
		Summary:  "show a certificate's details",
		Examples: []string{"chancery cert show db.pem"},
		Flags: []cmdutil.Flag{
			serialIssuerFlag(),
			cmdutil.CACertFlag(),
		},
		Run: showCert,
	}
}

func showCert(s *cmdutil.Session) error {
	n, err := certificateOrImported(s, s.Arg(0), false)
	if err != nil {
		return err
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	row, err := row(s, c, n)
	if n.cert != nil && wire.CodeOf(err) == wire.CertificateNotFound {
		row, err = importedRow(s, c, n.cert, err)
	}
	if err != nil {
		return err
	}
	warnAboutLimits(s, row.Warning)
	return s.Print(certView(row))
}

func certView(c *wire.Certificate) output.View {
	v := output.View{Value: c, Names: []string{c.Serial}}
	v.AddField("serial", c.Serial)
	v.AddField("status", c.Deadline.Status(c.Status))
	v.AddField("verifies until", formatDeadline(c.Deadline))
	v.AddField("names", certNames(c))
	if c.Imported {
		v.AddField("issuer", c.Issuer+", imported certificate")
	} else {
		v.AddField("issuer", c.Issuer+", instance of "+c.IssuerNode)
	}
	v.AddField("profile", c.Profile)
	v.AddField("requester", c.Requester)
	v.AddField("valid", output.Time(c.NotBefore)+" to "+output.Time(c.NotAfter))
	if r := c.Revocation; r != nil {
		v.AddField("revoked", fmt.Sprintf("%s by %s (%s) %s", output.Time(r.At), r.By, r.Reason, r.Comment))
	}
	if c.ReplacedBy != "" {
		v.AddField("replaced by", string(c.ReplacedBy))
	} else {
		v.AddField("successor", string(c.Successor))
	}
	v.AddField("subject", c.Subject)
	v.AddField("derived from", strings.Join(cmdutil.Strings(c.Sources), " "))
	if c.Person != "" {
		v.AddField("person", string(c.PersonID))
	}
	if c.CA {
		v.AddField("ca", "subordinate CA outside the cluster")
	}
	if c.Test {
		v.AddField("test", "the cluster issued it to test consumer "+c.Requester)
	}
	return v
}

func filterFlags() []cmdutil.Flag {
	return []cmdutil.Flag{
		cmdutil.String("issuer", "select certificates issued by `ISSUER`").
			Query(wire.QueryIssuer).Complete(cmdutil.IssuerNames),
		cmdutil.String("name", "select certificates with a name that matches `PATTERN`, where * is a wildcard").
			Query(wire.QueryName),
		cmdutil.String("requester", "select certificates requested by `PRINCIPAL`").
			Query(wire.QueryActor).Complete(cmdutil.PrincipalNames),
		cmdutil.String("person", "select certificates requested by `PERSON` after a single sign-on, written NAME or PROVIDER/NAME").
			Query(wire.QueryPerson),
		cmdutil.String("node", "select certificates signed on `NODE`").
			Query(wire.QueryNode).Complete(cmdutil.NodeNames),
		cmdutil.String("source", "select certificates derived from `SOURCE`, such as token:ID, idp:NAME or node:NAME").
			Query(wire.QuerySource),
		cmdutil.String("profile", "select certificates issued with `PROFILE`").
			Query(wire.QueryProfile).Complete(cmdutil.ProfileNames),
		cmdutil.FutureTime("expires-before", "select certificates that expire before `TIME`").
			Query(wire.QueryExpires),
	}
}
