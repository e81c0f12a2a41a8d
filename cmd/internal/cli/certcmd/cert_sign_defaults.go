package certcmd

import (
	"cmp"
	"path/filepath"
	"strings"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// requestFile returns the file of the CSR. Only the argument has defaults for the issuer and the output.
func requestFile(s *cmdutil.Session) (string, error) {
	var missing []string
	if !s.IsSet("issuer") {
		missing = append(missing, "--issuer ISSUER")
	}
	if !s.IsSet("csr") {
		missing = append(missing, "--csr FILE")
	}
	switch {
	case s.NArg() > 0 && s.IsSet("csr"):
		return "", cmdutil.Usagef("specify either FILE or --csr")
	case s.NArg() == 0 && len(missing) > 0:
		return "", withHint(cmdutil.Usagef("chancery cert sign requires %s", strings.Join(missing, " and ")),
			"see chancery cert sign --help; to use the defaults, pass the request as an argument: chancery cert sign FILE")
	}
	return cmp.Or(s.Arg(0), s.String("csr")), nil
}

// setSigningDefaults chooses the output file, the issuer and the profile for cert sign FILE.
func setSigningDefaults(s *cmdutil.Session, file string, csr []byte) error {
	names := flagNames(s)
	if !s.Bool("only-names") {
		request, err := pki.ParseCSR(csr)
		if err != nil {
			return err
		}
		names = request.Names.Plus(names)
	}
	names, err := names.Normalize()
	switch {
	case err != nil:
		return cmdutil.Usagef("%v", err)
	case names.Empty():
		return cmdutil.Usagef("%s has no subject alternative name: add one, for example with --dns NAME", file)
	case !s.IsSet("out") && file == "-":
		return cmdutil.Usagef("a request from stdin requires --out FILE")
	case !s.IsSet("out"):
		out := strings.TrimSuffix(file, filepath.Ext(file)) + certificateExtension(s)
		if err := checkDefaultOut(s, out, flattenNames(names)[0]); err != nil {
			return err
		}
		if err := s.Set("out", out); err != nil {
			return err
		}
	}
	return chooseIssuerAndProfile(s, names)
}
