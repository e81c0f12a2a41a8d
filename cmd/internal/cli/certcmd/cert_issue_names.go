package certcmd

import (
	"cmp"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxFileStem leaves room for extensions and temporary names within the usual limit of 255 bytes.
const maxFileStem = 200

// flagNames returns the names that --dns and the similar flags request.
func flagNames(s *cmdutil.Session) pki.Names {
	return pki.Names{DNS: s.StringSlice("dns"), IPs: s.StringSlice("ip"), URIs: s.StringSlice("uri"),
		Emails: s.StringSlice("email"), UPNs: s.StringSlice("upn")}
}

// namesAndFiles returns the names that cert issue requests. If it has arguments, the names are
// normalized, and --out and --key-out default to files that are named after the first argument.
func namesAndFiles(s *cmdutil.Session) (pki.Names, error) {
	if s.NArg() == 0 {
		return flagNames(s), requireIssuerAndOut(s)
	}
	var names pki.Names
	var first string
	for _, arg := range s.Args().Slice() {
		name, err := parseNameArgument(arg)
		if err != nil {
			return pki.Names{}, err
		}
		names = names.Plus(name)
		first = cmp.Or(first, flattenNames(name)[0])
	}
	fromFlags := flagNames(s)
	fromFlags.DNS = slices.Clone(fromFlags.DNS)
	for i, name := range fromFlags.DNS {
		fromFlags.DNS[i] = strings.TrimSuffix(name, ".")
	}
	names, err := names.Plus(fromFlags).Normalize()
	if err != nil {
		return pki.Names{}, cmdutil.Usagef("%v", err)
	}
	return names, setDefaultFiles(s, first)
}

// requireIssuerAndOut checks the flags that have a default only if the names are arguments.
func requireIssuerAndOut(s *cmdutil.Session) error {
	var missing []string
	if !s.IsSet("issuer") {
		missing = append(missing, "--issuer ISSUER")
	}
	if !s.IsSet("out") {
		missing = append(missing, "--out FILE")
	}
	if len(missing) == 0 {
		return nil
	}
	return withHint(cmdutil.Usagef("chancery cert issue requires %s", strings.Join(missing, " and ")),
		"see chancery cert issue --help; to use the defaults, pass the names as arguments: chancery cert issue NAME")
}

func withHint(err error, hint string) error {
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Hint: hint}, Cause: err}
}

// parseNameArgument returns the normal form of one DNS name or IP address.
func parseNameArgument(arg string) (pki.Names, error) {
	switch strings.ToLower(filepath.Ext(arg)) {
	case ".csr":
		return pki.Names{}, withHint(cmdutil.Usagef("%.80q is a file, and not a DNS name", arg), "chancery cert sign "+shell.Quote(arg))
	case ".cer", ".crt", ".der", ".key", ".p12", ".pem", ".pfx": // other tools take their output files as arguments
		return pki.Names{}, withHint(cmdutil.Usagef("%.80q looks like a file, and not a DNS name", arg),
			"choose the files with --out and --key-out, or request this name with --dns")
	}
	name := pki.Names{DNS: []string{strings.TrimSuffix(arg, ".")}}
	if _, err := netip.ParseAddr(arg); err == nil {
		name = pki.Names{IPs: []string{arg}}
	}
	name, err := name.Normalize()
	if invalid, ok := errors.AsType[*pki.InvalidNameError](err); ok {
		return pki.Names{}, withHint(cmdutil.Usagef("%.80q is not a valid DNS name or IP address: %s", arg, strings.TrimPrefix(invalid.Cause.Error(), "no host name: ")),
			"write it like web.example.com, '*.example.com' or 10.0.0.1; for other names, use --uri, --email or --upn")
	}
	return name, err
}

func flattenNames(n pki.Names) []string { return slices.Concat(n.DNS, n.IPs, n.URIs, n.Emails, n.UPNs) }

// fileStem returns a file name without an extension for a normalized DNS name or IP address. Such
// a name has no slash and no control character, and starts with neither a dot nor a dash.
func fileStem(name string) string {
	stem := strings.NewReplacer("*", "_wildcard", ":", "_").Replace(name)
	return stem[:min(len(stem), maxFileStem)]
}

// setDefaultFiles sets --out and --key-out if they are omitted.
func setDefaultFiles(s *cmdutil.Session, name string) error {
	if !s.IsSet("out") {
		out := fileStem(name) + certificateExtension(s)
		if err := checkDefaultOut(s, out, name); err != nil {
			return err
		}
		if err := s.Set("out", out); err != nil {
			return err
		}
	}
	if s.IsSet("key-out") || writesPKCS12(s, s.String("out")) {
		return nil
	}
	if s.Bool("der") {
		return s.Set("key-out", fileStem(name)+".pk8")
	}
	return s.Set("key-out", fileStem(name)+".key")
}

// certificateExtension returns the extension of a default --out.
func certificateExtension(s *cmdutil.Session) string {
	if s.Bool("der") {
		return ".der"
	}
	return ".pem"
}

// checkDefaultOut protects a file that the user did not specify. For example, a certificate for a
// host named ca must not replace the trust anchor in ca.pem.
func checkDefaultOut(s *cmdutil.Session, file, name string) error {
	if info, err := os.Stat(file); err != nil || info.Size() == 0 {
		return nil //nolint:nilerr // there is nothing to lose, or writing reports the cause
	}
	cert, err := s.ReadCertificate(file, true)
	if err == nil && !cert.IsCA && slices.Contains(flattenNames(pki.CertificateNames(cert)), name) {
		return nil
	}
	return &wire.Error{Code: wire.AlreadyExists, Message: file + " already exists and is not a certificate for " + name + "; no request was sent",
		Hint: "choose another file with --out FILE"}
}
