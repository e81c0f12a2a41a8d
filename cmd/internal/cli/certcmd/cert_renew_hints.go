package certcmd

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/principalnames"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

// addReissueHint completes the hint "chancery cert issue" for a certificate that has expired or is
// revoked. With the default files, that command would stop at the existing private key.
func (r *renewer) addReissueHint(s *cmdutil.Session, refusal error) error {
	if code := wire.CodeOf(refusal); code != wire.CertificateExpired && code != wire.CertificateRevoked {
		return refusal
	}
	hint := cmdutil.DescribeError(refusal).Hint
	cert, err := r.load()
	if err != nil || !strings.HasSuffix(hint, cert.issueCommand) {
		return refusal
	}
	// The file may come from anyone, and cert issue would read a name such as --exec=COMMAND as a flag.
	names, err := pki.CertificateNames(cert.x509).Normalize()
	if err != nil {
		return refusal
	}
	var issuer, profile string
	if record := lookUpRecord(s.Ctx, s.Conn, cert.x509); record != nil {
		issuer, profile = record.Issuer, record.Profile
	}
	return withHint(refusal, hint+" "+reissueArguments(s, names, issuer, profile, r.file))
}

// explainMissingProfile explains a renewal whose profile is gone. principal ungrant deletes a
// principal's profile with its last name.
func explainMissingProfile(ctx context.Context, c *client.Client, cert *x509.Certificate, refusal error) error {
	names := pki.CertificateNames(cert)
	var flags strings.Builder
	for _, name := range splitNames(names) {
		if name.flag == "" {
			return refusal // principal grant cannot have permitted it
		}
		flags.WriteString(" " + name.flag + " " + shell.Quote(name.text))
	}
	record := lookUpRecord(ctx, c, cert)
	switch {
	case names.Empty():
		return refusal
	case record == nil: // renewal needs no token, but this read does
		return withHint(refusal, cmdutil.DescribeError(refusal).Hint+
			"\nif the names are no longer granted, an admin can grant them again: chancery principal grant PRINCIPAL"+flags.String())
	case record.Profile != principalnames.ProfileName(record.Requester):
		return refusal
	}
	all := flattenNames(names)
	return &cmdutil.Error{Cause: refusal, ErrorInfo: cmdutil.ErrorInfo{
		Message: fmt.Sprintf("%s %s no longer granted to %s", output.List(all), output.Plural(len(all), "is", "are"), record.Requester),
		Hint:    "an admin can permit it again: chancery principal grant " + shell.Quote(record.Requester) + flags.String(),
	}}
}

// missingCertificateFile is a usage error, like the missing --key-file that it explains.
func missingCertificateFile(file string) error {
	hint := "check the name, or get a first certificate: chancery cert issue NAME"
	if pem := strings.TrimSuffix(file, filepath.Ext(file)) + ".pem"; exists(pem) {
		hint = "chancery cert renew " + shell.Quote(pem)
	}
	return withHint(cmdutil.Usagef("%s does not exist", file), hint)
}

// lookUpRecord returns the cluster's record of a certificate for a hint, or nil if it cannot be read.
func lookUpRecord(ctx context.Context, c *client.Client, cert *x509.Certificate) *wire.Certificate {
	serial, ok := lifecycle.SerialOf(cert.SerialNumber.Bytes())
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, renewalInfoTimeout)
	defer cancel()
	record, err := c.Certificate(ctx, serial.String())
	if err != nil {
		return nil
	}
	return record
}

// reissueArguments returns the arguments with which cert issue writes a certificate and a key to new
// files beside the old certificate. issuer and profile may be empty.
func reissueArguments(s *cmdutil.Session, names pki.Names, issuer, profile, old string) string {
	var arguments []string
	add := func(flag string, values ...string) {
		for _, value := range values {
			if value != "" {
				arguments = append(arguments, flag, shell.Quote(value))
			}
		}
	}
	for _, host := range slices.Concat(names.DNS, names.IPs) {
		arguments = append(arguments, shell.Quote(host))
	}
	add("--uri", names.URIs...)
	add("--email", names.Emails...)
	add("--upn", names.UPNs...)
	add("--issuer", issuer)
	add("--profile", profile)
	if isPKCS12(old) {
		add("--out", unusedStem(old)+filepath.Ext(old))
		add("--password-file", s.String("password-file"))
		if store, err := openKeystore(s, old); err == nil {
			add("--alias", store.alias(old))
		}
	} else {
		stem, certExtension, keyExtension := unusedStem(old), ".pem", ".key"
		if isDER(old) {
			certExtension = ".der"
		}
		if isDER(old) || isDER(cmp.Or(s.String("key-file"), s.String("key-out"), keyFileBeside(old))) {
			keyExtension = ".pk8"
		}
		add("--out", stem+certExtension)
		add("--key-out", stem+keyExtension)
	}
	add("--context", s.String("context"))
	return strings.Join(arguments, " ")
}

// unusedStem returns web-2 for web.pem, or the next number that no certificate or key file has.
func unusedStem(file string) string {
	extension := filepath.Ext(file)
	for n := 2; ; n++ {
		stem := fmt.Sprintf("%s-%d", strings.TrimSuffix(file, extension), n)
		if !slices.ContainsFunc([]string{extension, ".pem", ".key", ".der", ".pk8"}, func(e string) bool { return exists(stem + e) }) {
			return stem
		}
	}
}

func exists(file string) bool {
	_, err := os.Lstat(file)
	return err == nil
}
