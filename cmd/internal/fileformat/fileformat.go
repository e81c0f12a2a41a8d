// Package fileformat chooses the format of a file of certificates, keys, requests or revocation lists.
// Every command that writes such a file calls Choose.
package fileformat

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A Format is the name of a file format, as messages show it.
type Format string

// The formats that Chancery writes, that it recognizes, or that a file name can imply.
const (
	Unknown Format = ""
	PEM     Format = "PEM"
	DER     Format = "DER"
	CRL     Format = "CRLs in PEM"
	PKCS7   Format = "PKCS#7"
	PKCS12  Format = "PKCS#12"
	JKS     Format = "JKS" // or JCEKS
	BKS     Format = "a Bouncy Castle keystore"
	JWKS    Format = "JWKS"
	OpenSSH Format = "OpenSSH"
	KRL     Format = "KRL"
	PuTTY   Format = "a PuTTY key"
)

// An Output is a file that a command is about to write.
type Output struct {
	Name string // "" and "-" mean stdout
	// Flag is the format that the command line requests, or Unknown.
	Flag Format
	// Supported lists the formats in which the command can write the content, the default first.
	Supported []Format
	// Purpose returns the purpose of the key whose verifiers read the file. Choose calls it only if
	// nothing else decides. It is nil if the content does not depend on a key.
	Purpose func() (lifecycle.Purpose, error)
}

// Choose returns the format in which to write a file. The first of these decides: the flag, the
// content of an existing file, the file's name, and the key's purpose. An existing file precedes its
// name, because some program already reads it.
//
// The error is an *UnsupportedError, or that of o.Purpose.
func Choose(o Output) (Format, error) {
	if o.Flag != Unknown {
		return o.Flag, nil
	}
	if existing := Inspect(o.Name).Format; existing != Unknown {
		if !slices.Contains(o.Supported, existing) {
			return Unknown, &UnsupportedError{Output: o, Format: existing, Exists: true}
		}
		return existing, nil
	}
	candidates := slices.DeleteFunc(slices.Clone(o.Supported), func(f Format) bool { return !NameAllows(o.Name, f) })
	if len(candidates) == 0 {
		return Unknown, &UnsupportedError{Output: o, Format: impliedBy(o.Name)[0]}
	}
	if len(candidates) > 1 && o.Purpose != nil {
		purpose, err := o.Purpose()
		if err != nil {
			return Unknown, err
		}
		if usual := usualFor(purpose); slices.Contains(candidates, usual) {
			return usual, nil
		}
	}
	return candidates[0], nil
}

// usualFor returns the format that the verifiers of a key read, or Unknown if they differ.
func usualFor(purpose lifecycle.Purpose) Format {
	switch {
	case purpose == lifecycle.ForSSH:
		return OpenSSH
	case purpose == lifecycle.ForCertificate:
		return CRL
	case purpose.SignsTokens():
		return JWKS
	}
	return Unknown
}

// An UnsupportedError reports that a file's content or name calls for a format that the command cannot write.
type UnsupportedError struct {
	Output Output
	Format Format
	Exists bool // the file has that format; otherwise its name implies it
}

func (e *UnsupportedError) Error() string {
	supported := make([]string, len(e.Output.Supported))
	for i, f := range e.Output.Supported {
		supported[i] = string(f)
	}
	problem := fmt.Sprintf("the name %s implies %s", e.Output.Name, e.Format)
	if e.Exists {
		problem = fmt.Sprintf("the existing file %s has the format %s", e.Output.Name, e.Format)
	}
	return fmt.Sprintf("%s, but this command can write it only as %s", problem, strings.Join(supported, " or "))
}

// NameAllows reports whether a file with this name is expected to have the given format.
func NameAllows(name string, format Format) bool {
	implied := impliedBy(name)
	return implied == nil || slices.Contains(implied, format)
}

// impliedBy returns the formats that a file name stands for, in any letter case. It returns nil if the
// name suits every format.
func impliedBy(name string) []Format {
	base := strings.ToLower(filepath.Base(name))
	if slices.Contains([]string{"cacerts", "jssecacerts", "keystore", "truststore"}, base) {
		return []Format{PKCS12}
	}
	switch filepath.Ext(base) {
	case ".pem":
		return []Format{PEM, CRL}
	case ".der", ".pk8":
		return []Format{DER}
	case ".cer", ".crt", ".csr", ".key", ".pub":
		return []Format{PEM, DER, CRL, OpenSSH, KRL}
	case ".crl":
		return []Format{CRL, KRL}
	case ".krl":
		return []Format{KRL}
	case ".json", ".jwk", ".jwks":
		return []Format{JWKS}
	case ".p12", ".pfx", ".pkcs12":
		return []Format{PKCS12}
	case ".jceks", ".jks", ".keystore", ".ks", ".truststore": // Java reads PKCS#12 under any name
		return []Format{PKCS12}
	case ".p7", ".p7b", ".p7c", ".p7s", ".pkcs7", ".spc":
		return []Format{PKCS7}
	case ".bcfks", ".bks":
		return []Format{BKS}
	case ".ppk":
		return []Format{PuTTY}
	}
	return nil
}
