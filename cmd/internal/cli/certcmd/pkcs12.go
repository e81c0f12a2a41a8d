package certcmd

import (
	"cmp"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/chancery-project/chancery/cmd/internal/certfile"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/fileformat"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	maxPasswordFile = 4096
	maxAlias        = 255 // the limit of a friendlyName in PKCS#9
	// pkcs12Iterations is Java's default. Windows rejects more than 600,000 per file.
	pkcs12Iterations = 10_000
)

func passwordFileFlag() cmdutil.Flag {
	return cmdutil.PasswordFile("password-file", "read the password of a PKCS#12 file from `FILE`")
}

func legacyPKCS12Flag() cmdutil.Flag {
	return cmdutil.Bool("legacy-pkcs12", "encrypt a new PKCS#12 file with 3DES and SHA-1, for Windows Server 2016 and older readers")
}

func aliasFlag() cmdutil.Flag {
	return cmdutil.String("alias", "store the key in a new PKCS#12 file under the alias `NAME`")
}

// certificateFormats are those of a file that can have a certificate and its key.
var certificateFormats = []fileformat.Format{fileformat.PEM, fileformat.DER, fileformat.PKCS12}

// certificateFormat returns the format of the --out of cert issue or cert renew. For a .p12 or .pfx name,
// --password-file requests PKCS#12 even if the file has PEM.
func certificateFormat(s *cmdutil.Session, name string) (fileformat.Format, error) {
	extension := strings.ToLower(filepath.Ext(name))
	if s.String("password-file") != "" && (extension == ".p12" || extension == ".pfx") {
		return s.ChooseFormat(fileformat.Output{Name: name, Flag: fileformat.PKCS12})
	}
	if isPKCS12(name) { // --der must not replace a keystore
		return s.ChooseFormat(fileformat.Output{Name: name, Supported: certificateFormats})
	}
	return s.OutputFormat(name, certificateFormats...)
}

// writesPKCS12 reports whether certificateFormat returns PKCS#12.
func writesPKCS12(s *cmdutil.Session, name string) bool {
	format, err := certificateFormat(s, name)
	return err == nil && format == fileformat.PKCS12
}

// isPKCS12 reports whether a file is PKCS#12 by its content or, if that is unknown, by its name.
func isPKCS12(name string) bool {
	format, err := fileformat.Choose(fileformat.Output{Name: name, Supported: certificateFormats})
	return err == nil && format == fileformat.PKCS12
}

// A keystore reads and writes the PKCS#12 files of one command.
type keystore struct {
	s        *cmdutil.Session
	password string
}

// openKeystore reads --password-file. It returns nil if no file needs it. The last file is the output.
func openKeystore(s *cmdutil.Session, files ...string) (*keystore, error) {
	out := files[len(files)-1]
	outIsPKCS12 := writesPKCS12(s, out)
	if s.Bool("legacy-pkcs12") && !outIsPKCS12 {
		return nil, cmdutil.Usagef("--legacy-pkcs12 requires a PKCS#12 file as --out, such as NAME.p12")
	}
	switch alias := s.String("alias"); {
	case alias != "" && !outIsPKCS12:
		return nil, cmdutil.Usagef("--alias requires a PKCS#12 file as --out, such as NAME.p12")
	case !utf8.ValidString(alias) || strings.ContainsFunc(alias, unicode.IsControl) || utf8.RuneCountInString(alias) > maxAlias:
		return nil, cmdutil.Usagef("--alias must be UTF-8 text of at most %d characters, without control characters", maxAlias)
	}
	passwordFile, i := s.String("password-file"), slices.IndexFunc(files, isPKCS12)
	switch {
	case passwordFile == "" && i >= 0:
		return nil, cmdutil.Usagef("%s is a PKCS#12 file and needs a password: add --password-file FILE", files[i])
	case passwordFile == "":
		return nil, nil //nolint:nilnil // the files are PEM or DER
	case i < 0 && !outIsPKCS12 && !fileformat.Inspect(s.String("root-out")).IsKeystore():
		return nil, cmdutil.Usagef("--password-file applies only to PKCS#12, and %s has another format: choose a new file, such as NAME.p12; a new trust store has no password", out)
	}
	data, err := s.ReadFile(passwordFile, maxPasswordFile)
	if err != nil {
		return nil, err
	}
	defer clear(data)
	password, err := userinput.Secret(passwordFile, data)
	if err != nil {
		return nil, err
	}
	if strings.ContainsFunc(password, func(r rune) bool { return r < ' ' || r > '~' }) {
		return nil, cmdutil.Usagef("the password in %s must be printable ASCII, because Java cannot open PKCS#12 files with other passwords", passwordFile)
	}
	return &keystore{s, password}, nil
}

// read returns the private key and its certificate.
func (k *keystore) read(name string) (crypto.Signer, *x509.Certificate, error) {
	data, err := k.s.ReadFile(name, keyfile.MaxSize)
	if err != nil {
		return nil, nil, err
	}
	return k.parse(name, data)
}

func (k *keystore) parse(name string, data []byte) (crypto.Signer, *x509.Certificate, error) {
	file, err := keyfile.Parse(k.s.Context.Context, name, data, func() (string, error) { return k.password, nil })
	if err != nil {
		return nil, nil, err
	}
	for _, cert := range file.Certificates {
		if keyfile.SameKey(cert.PublicKey, file.Key.Public()) {
			return file.Key, cert, nil
		}
	}
	return nil, nil, &userinput.Error{Name: name, Cause: "contains no certificate for its private key"}
}

// alias returns the alias of the private key, or "" if it has none or the file cannot be read.
func (k *keystore) alias(name string) string {
	data, err := k.s.ReadFile(name, keyfile.MaxSize)
	if err == nil {
		_, _, err = k.parse(name, data)
	}
	if err != nil {
		return ""
	}
	return certfile.Alias(data, k.password)
}

// checkReplaceable refuses to overwrite a private key other than key, because the file may be its
// only copy. key is nil if it has not been generated yet.
func (k *keystore) checkReplaceable(name string, key crypto.Signer) error {
	if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if fileformat.Inspect(name).Format == fileformat.PEM {
		return k.s.ProtectKeys(name)
	}
	if key != nil {
		if stored, _, err := k.read(name); err == nil && keyfile.SameKey(stored.Public(), key.Public()) {
			return nil
		}
	}
	return &wire.Error{Code: "key_exists", Message: name + " already exists and will not be overwritten; no request was sent",
		Hint: "choose another file, or keep its key with chancery cert renew"}
}

// write creates a keystore with the key, the certificate and its intermediates. It gets mode 0600
// even if it replaces a PEM file, which had no key to protect.
func (k *keystore) write(name string, key crypto.Signer, c *wire.IssuedCertificate) error {
	chain, err := userinput.Certificates("the response", []byte(c.PEM+c.ChainPEM))
	if err != nil {
		return err
	}
	encoder := pkcs12.Modern2023
	if k.s.Bool("legacy-pkcs12") {
		encoder = pkcs12.LegacyDES
	}
	data, err := encoder.WithIterations(pkcs12Iterations).Encode(key, chain[0], chain[1:], k.password)
	if alias := k.s.String("alias"); err == nil && alias != "" {
		data, err = certfile.AddAlias(data, k.password, alias)
	}
	if err != nil {
		return fmt.Errorf("encode PKCS#12: %w", err)
	}
	if target, err := filepath.EvalSymlinks(name); err == nil {
		name = target
	}
	return osfile.AtomicWriter{Perm: cmdutil.SecretMode, Sync: osfile.SyncIfSupported}.WriteFile(name, data)
}

// An outputFile is the --out of a certificate command.
type outputFile struct {
	name     string            // "" = none
	format   fileformat.Format // unless edit is set
	keystore *keystore         // nil without --password-file
	key      crypto.Signer     // for PKCS#12
	edit     editor            // nil = the certificates are the whole content
	newKey   *keyOutput        // nil = the key stays

	isRenewal bool
}

func (o outputFile) write(s *cmdutil.Session, c *wire.IssuedCertificate) error {
	switch {
	case o.name == "" || c.PEM == "":
		return nil
	case o.edit != nil || o.newKey != nil:
		renewal, err := renewalOf(c)
		if err != nil {
			return err
		}
		if o.newKey != nil {
			var content []byte
			if o.edit == nil {
				if content, err = o.encode(s, c); err != nil {
					return err
				}
			}
			return o.writeNewKey(renewal, content)
		}
		data, err := o.edit(renewal)
		if err != nil {
			return fmt.Errorf("update %s: %w", o.name, err)
		}
		return cmdutil.ReplaceFile(o.name, data, cmdutil.SecretMode)
	case o.format == fileformat.PKCS12:
		return o.keystore.write(o.name, o.key, c)
	}
	content, err := o.encode(s, c)
	if err != nil {
		return err
	}
	return replace(s, o.name, content)
}

// encode returns the content of a PEM or DER file that has nothing but the new certificates.
func (o outputFile) encode(s *cmdutil.Session, c *wire.IssuedCertificate) ([]byte, error) {
	if o.format != fileformat.DER {
		return []byte(c.PEM + c.ChainPEM), nil
	}
	renewal, err := renewalOf(c)
	if err != nil {
		return nil, err
	}
	if len(renewal.Chain) > 0 {
		s.Notef("warning: a DER file holds one certificate, so %s omits the issuing CA; to include it, give --out a name that ends in .pem", cmp.Or(fileName(o.name), "the output"))
	}
	return renewal.New.Raw, nil
}
