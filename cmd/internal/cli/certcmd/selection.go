package certcmd

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"slices"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// selection has the certificates that the arguments of cert revoke or cert release specify.
type selection struct {
	issuer       string // "" if only the server can tell
	rows         []*wire.Certificate
	untracked    []*x509.Certificate // from files, without a record in the cluster
	untrackedSSH []*ssh.Certificate
}

// selectArguments looks up the arguments and checks that their records have one issuer.
func selectArguments(s *cmdutil.Session, c *client.Client) (sel selection, err error) {
	if s.NArg() == 0 {
		return sel, cmdutil.Usagef("specify at least one certificate, by serial number or file")
	}
	sel.issuer = s.String("issuer")
	for _, arg := range s.Args().Slice() {
		if cert := sshCertificateIn(s, arg); cert != nil {
			if err := sel.addSSH(s, cert); err != nil {
				return sel, err
			}
			continue
		}
		n, err := certificateOrImported(s, arg, true)
		if err != nil {
			return sel, err
		}
		switch row, err := row(s, c, n); {
		case n.cert != nil && needsFile(row, err):
			sel.untracked = append(sel.untracked, n.cert)
		case wire.CodeOf(err) == wire.CertificateNotFound:
			return sel, wire.Errorf(wire.CertificateNotFound, "no certificate has the serial %s", n.serial).
				WithHint("check chancery cert list; if the cluster has lost the record, pass the certificate's file instead")
		case err != nil:
			return sel, err
		case !sameSerial(n.serial, row.Serial): // the request contains the row's serial
			return sel, fmt.Errorf("the server returned certificate %.80q instead of %s", row.Serial, n.serial)
		default:
			if err := sel.addRow(row); err != nil {
				return sel, err
			}
		}
	}
	return sel, nil
}

func sameSerial(a, b string) bool {
	x, errX := wire.ParseAnySerial(a)
	y, errY := wire.ParseAnySerial(b)
	return errX == nil && errY == nil && x == y
}

func (sel *selection) addRow(row *wire.Certificate) error {
	if sel.issuer != "" && sel.issuer != row.Issuer {
		return cmdutil.Usagef("the certificates have different issuers, %s and %s: run the command once per issuer, or revoke them with --file", sel.issuer, row.Issuer)
	}
	sel.issuer, sel.rows = row.Issuer, append(sel.rows, row)
	return nil
}

// needsFile reports whether a lookup found no record, or a revocation without the public key. A record
// that the caller may not read counts as none, because the file may have the serial number of another CA's
// certificate. The cluster then authorizes the request for the CA that signed the file.
func needsFile(row *wire.Certificate, err error) bool {
	if err != nil {
		return wire.CodeOf(err) == wire.CertificateNotFound || wire.CodeOf(err) == wire.Denied
	}
	return row.Revocation != nil && row.SPKISHA256 == ""
}

// sshCertificateIn returns the SSH certificate in a regular file, or nil. It does not consume pipes.
func sshCertificateIn(s *cmdutil.Session, file string) *ssh.Certificate {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	cert, err := readSSHCertificate(s, file)
	if err != nil {
		return nil
	}
	return cert
}

func readSSHCertificate(s *cmdutil.Session, file string) (*ssh.Certificate, error) {
	b, err := s.ReadFile(file, cmdutil.MaxSSHFile)
	if err != nil {
		return nil, err
	}
	return userinput.SSHCertificate(file, b)
}

func encodeCertificate(cert *x509.Certificate) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw}))
}

// fields returns the parts of a request that specify the certificates.
func (sel selection) fields() (issuer string, serials, certificates []string) {
	for _, row := range sel.rows {
		serials = append(serials, row.Serial)
	}
	for _, cert := range sel.untracked {
		certificates = append(certificates, encodeCertificate(cert))
	}
	for _, cert := range sel.untrackedSSH {
		certificates = append(certificates, string(ssh.MarshalAuthorizedKey(userinput.EncodableSSHKey(cert))))
	}
	return sel.issuer, serials, certificates
}

func (sel selection) hasCA() bool {
	return slices.ContainsFunc(sel.rows, func(c *wire.Certificate) bool { return c.Profile == lifecycle.ProfileCA || c.CA }) ||
		slices.ContainsFunc(sel.untracked, func(c *x509.Certificate) bool { return c.IsCA })
}

const noSSHSerialNote = "the certificate has no serial number, so the change applies to all of the CA's certificates with that key ID"

// describe adds a line for each certificate.
func (sel selection) describe(v *output.View, issuer string) {
	for _, row := range sel.rows {
		v.AddField("certificate", fmt.Sprintf("%s, serial %s, issued by %s", certNames(row), row.Serial, row.Issuer))
	}
	for _, cert := range sel.untracked {
		v.AddField("certificate", userinput.Described(cert)+", issued by "+issuer)
	}
	for _, cert := range sel.untrackedSSH {
		v.AddField("certificate", fmt.Sprintf("key ID %q, SSH serial %d, issued by %s", cert.KeyId, cert.Serial, issuer))
		if cert.Serial == 0 {
			v.AddField("note", noSSHSerialNote)
		}
	}
}
