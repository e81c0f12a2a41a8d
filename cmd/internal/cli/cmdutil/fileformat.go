package cmdutil

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/certfile"
	"github.com/chancery-project/chancery/cmd/internal/fileformat"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// WarnOfMisnamedFiles warns, once for each file, if an output flag specifies a file whose name implies
// another format than it has. It judges the content, so that it covers every OutputFile flag. It runs
// after each successful command. A command that keeps running calls it after it has written its files.
func (s *Session) WarnOfMisnamedFiles() {
	for _, flag := range s.flags {
		if flag.file != OutputKind {
			continue
		}
		file := fileformat.Inspect(s.String(flag.name))
		if !file.Misnamed() {
			continue
		}
		if _, warned := s.misnamed.LoadOrStore(file.Name, true); warned {
			continue
		}
		var remedies []string
		if option := s.formatOption(flag, file); option != "" {
			remedies = append(remedies, option)
		}
		if command := file.Conversion(s.inspectFiles()); command != "" {
			remedies = append(remedies, "to convert this file, run: "+command)
		}
		if remedies == nil {
			remedies = []string{"choose another name"}
		}
		implied := string(fileformat.Implied(file.Name))
		if fileformat.Implied(file.Name) == fileformat.DER && file.HasChain() {
			implied += ", which cannot hold its issuing CA"
		}
		s.WarnAlways([]string{fmt.Sprintf("warning: %s is %s, but its name implies %s; %s", file.Name, file.Format, implied, strings.Join(remedies, "; "))})
	}
}

// inspectFiles returns the input and output files that the command's flags specify.
func (s *Session) inspectFiles() (files []fileformat.File) {
	for _, flag := range s.flags {
		if (flag.file == InputKind || flag.file == OutputKind) && !flag.IsRepeatable() {
			files = append(files, fileformat.Inspect(s.String(flag.name)))
		}
	}
	return files
}

// formatOption tells how the command itself writes the format that a file's name implies, or returns "".
func (s *Session) formatOption(flag Flag, file fileformat.File) string {
	implied := fileformat.Implied(file.Name)
	value := strings.ToLower(string(implied))
	format := FindFlag(s.flags, "format")
	switch {
	case format != nil && slices.Contains(format.values, value):
		return fmt.Sprintf("to write %s, use --format %s", implied, value)
	case implied == fileformat.DER && FindFlag(s.flags, "der") != nil && !s.Bool("der") && file.FitsDER():
		return "to write a new file as DER, add --der"
	case flag.pkcs12 && (implied == fileformat.JKS || implied == fileformat.PKCS12):
		return fmt.Sprintf("to write PKCS#12, which Java reads, give --%s a name that ends in .p12", flag.name)
	}
	return ""
}

// DERFlag declares --der. See Session.WritesDER.
func DERFlag() Flag {
	return Bool("der", "write DER instead of PEM, except to a file whose name implies another format, such as .pem")
}

// WritesDER reports whether --der applies to a file. The name decides, so that one command can write
// a DER key and a PEM chain, which DER cannot hold.
func (s *Session) WritesDER(name string) bool {
	implied := fileformat.Implied(name)
	return s.Bool("der") && name != "" && (implied == fileformat.DER || implied == fileformat.Unknown)
}

// CheckDERFlag rejects --der if it applies to none of a command's output files.
func (s *Session) CheckDERFlag(names ...string) error {
	if s.Bool("der") && !slices.ContainsFunc(names, s.WritesDER) {
		return Usagef("--der requires an output file whose name does not imply another format: choose one that ends in .der or .pk8")
	}
	return nil
}

// EncodeRoots returns the content of a file of root certificates: a trust store for a PKCS#12 name,
// and otherwise DER or the given PEM.
func EncodeRoots(name, rootsPEM string, der bool) ([]byte, error) {
	if !der && !IsPKCS12(name) {
		return []byte(rootsPEM), nil
	}
	roots, err := userinput.Certificates("the response", []byte(rootsPEM))
	switch {
	case err != nil:
		return nil, err
	case IsPKCS12(name):
		return certfile.TrustStore(roots)
	case len(roots) > 1:
		return nil, fmt.Errorf("cannot write %d roots to %s, because a DER file holds only one: choose a name that ends in .pem or .p12", len(roots), name)
	}
	return roots[0].Raw, nil
}

// protectKeystore refuses to overwrite a keystore, unless it is a trust store as EncodeRoots writes it
// under that name. Any other may contain the only copy of a key, which cannot be checked without its password.
func (s *Session) protectKeystore(name string) error {
	if !fileformat.Inspect(name).IsKeystore() {
		return nil
	}
	if IsPKCS12(name) {
		data, err := s.ReadFile(name, userinput.MaxCertificateFile)
		if err != nil || certfile.IsTrustStore(data) {
			return err
		}
	}
	return &wire.Error{Code: "key_exists", Message: name + " is a keystore that may hold a private key, and will not be overwritten",
		Hint: "choose another file; to add a certificate to the keystore afterwards, run: keytool -importcert -alias ALIAS -file FILE -keystore " + shell.Quote(name)}
}
