package cmdutil

import (
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/certfile"
	"github.com/chancery-project/chancery/cmd/internal/fileformat"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// ChooseFormat is fileformat.Choose with the errors of a command. Call it before the request.
func (s *Session) ChooseFormat(o fileformat.Output) (fileformat.Format, error) {
	if strings.HasPrefix(strings.ToLower(o.Name), "pkcs11:") { // its query may contain a PIN, so the message omits it
		return fileformat.Unknown, Usagef("this command writes files, and cannot write to a PKCS#11 URI; " +
			"for a key in a token, create the request with the token's tools, and run chancery cert sign")
	}
	format, err := fileformat.Choose(o)
	unsupported, ok := errors.AsType[*fileformat.UnsupportedError](err)
	if !ok {
		return format, err
	}
	if !unsupported.Exists {
		return format, &Error{Cause: Usagef("%v", err), ErrorInfo: ErrorInfo{Hint: "choose another name"}}
	}
	if err := s.ProtectKeys(o.Name); err != nil { // or the hint below would advise removing a key
		return format, err
	}
	return format, &Error{Cause: err, ErrorInfo: ErrorInfo{Hint: "choose another file, or remove this one if nothing reads it"}}
}

// OutputFormat is ChooseFormat for a file whose only format flag is --der. The first format is the default.
func (s *Session) OutputFormat(name string, supported ...fileformat.Format) (fileformat.Format, error) {
	return s.ChooseFormat(fileformat.Output{Name: name, Flag: s.derFlagFor(name), Supported: supported})
}

// DERFlag declares --der.
func DERFlag() Flag {
	return Bool("der", "write DER instead of PEM to files whose names allow both, such as .crt and .key")
}

// derFlagFor returns the format that --der requests for a file. It does not apply to a name that implies
// another format, so that one command can write a DER key and a PEM chain, which DER cannot hold.
func (s *Session) derFlagFor(name string) fileformat.Format {
	switch {
	case name == "" || !s.IsSet("der") || !fileformat.NameAllows(name, fileformat.DER):
		return fileformat.Unknown
	case s.Bool("der"):
		return fileformat.DER
	}
	return fileformat.PEM
}

// CheckDERFlag rejects --der if it applies to none of a command's output files.
func (s *Session) CheckDERFlag(names ...string) error {
	if s.Bool("der") && !slices.ContainsFunc(names, func(name string) bool { return s.derFlagFor(name) == fileformat.DER }) {
		return Usagef("--der requires an output file whose name does not imply another format: choose one that ends in .der or .pk8")
	}
	return nil
}

// WritePEMAs is WriteFile for public PEM text, which it first converts to format. DER requires a single
// block, and PKCS#12 requires CA certificates.
func (s *Session) WritePEMAs(name string, format fileformat.Format, text []byte) error {
	content := text
	switch format {
	case fileformat.DER:
		block, rest := pem.Decode(text)
		if another, _ := pem.Decode(rest); block == nil || another != nil {
			return fmt.Errorf("cannot write several objects to %s, because a DER file holds only one: choose a name that ends in .pem", name)
		}
		content = block.Bytes
	case fileformat.PKCS12:
		cas, err := userinput.Certificates("the response", text)
		if err != nil {
			return err
		}
		if content, err = certfile.TrustStore(cas); err != nil {
			return err
		}
	default:
	}
	return s.WriteFile(name, content, 0o644)
}

// CABundleFormat returns the format of a file for the CAs of the cluster's nodes.
func (s *Session) CABundleFormat(name string) (fileformat.Format, error) {
	return s.OutputFormat(name, fileformat.PEM, fileformat.DER, fileformat.PKCS12)
}

// protectKeystore refuses to overwrite a keystore, unless it is a trust store that Chancery has written.
// Any other may contain the only copy of a key, which cannot be checked without its password.
func (s *Session) protectKeystore(name string) error {
	if !fileformat.Inspect(name).IsKeystore() {
		return nil
	}
	if data, err := s.ReadFile(name, userinput.MaxCertificateFile); err == nil && certfile.IsTrustStore(data) {
		return nil
	}
	return &wire.Error{Code: "key_exists", Message: name + " is a keystore that may hold a private key, and will not be overwritten", Hint: keystoreHint(name)}
}

func keystoreHint(name string) string {
	return "choose another file; to add a certificate to the keystore afterwards, run: keytool -importcert -alias ALIAS -file FILE -keystore " + shell.Quote(name)
}
