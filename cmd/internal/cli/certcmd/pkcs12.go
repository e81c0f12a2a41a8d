package certcmd

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unicode"
	"unicode/utf8"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/chancery-project/chancery/cmd/internal/certfile"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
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
	return cmdutil.PasswordFile("password-file", "read the password of a .p12 or .pfx file from `FILE`")
}

func legacyPKCS12Flag() cmdutil.Flag {
	return cmdutil.Bool("legacy-pkcs12", "encrypt a new .p12 or .pfx file with 3DES and SHA-1, for Windows Server 2016 and older readers")
}

func aliasFlag() cmdutil.Flag {
	return cmdutil.String("alias", "store the key in a new .p12 or .pfx file under the alias `NAME`")
}

// refusePKCS12Name rejects a PKCS#12 file name for a flag that cannot write that format.
func refusePKCS12Name(s *cmdutil.Session, flag string) error {
	if name := s.String(flag); cmdutil.IsPKCS12(name) {
		return cmdutil.Usagef("--%s writes PEM, but %s names a PKCS#12 file: choose a .pem name, or create PKCS#12 with chancery cert issue --out", flag, name)
	}
	return nil
}

// A keystore reads and writes the PKCS#12 files of one command.
type keystore struct {
	s        *cmdutil.Session
	password string
}

// openKeystore reads --password-file. It returns nil if none of the files is PKCS#12. The last one
// is the output.
func openKeystore(s *cmdutil.Session, files ...string) (*keystore, error) {
	if s.Bool("legacy-pkcs12") && !cmdutil.IsPKCS12(files[len(files)-1]) {
		return nil, cmdutil.Usagef("--legacy-pkcs12 requires an --out that ends in .p12 or .pfx")
	}
	switch alias := s.String("alias"); {
	case alias != "" && !cmdutil.IsPKCS12(files[len(files)-1]):
		return nil, cmdutil.Usagef("--alias requires an --out that ends in .p12 or .pfx")
	case !utf8.ValidString(alias) || strings.ContainsFunc(alias, unicode.IsControl) || utf8.RuneCountInString(alias) > maxAlias:
		return nil, cmdutil.Usagef("--alias must be UTF-8 text of at most %d characters, without control characters", maxAlias)
	}
	passwordFile := s.String("password-file")
	for _, name := range files {
		if !cmdutil.IsPKCS12(name) {
			continue
		}
		if passwordFile == "" {
			return nil, cmdutil.Usagef("%s is a PKCS#12 file and needs a password: add --password-file FILE", name)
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
	if passwordFile != "" {
		return nil, cmdutil.Usagef("--password-file applies only to a certificate's file that ends in .p12 or .pfx; a trust store has no password")
	}
	return nil, nil //nolint:nilnil // the files are PEM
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

// holdsPEM reports whether the file is PEM despite its name, as earlier releases wrote it.
func (k *keystore) holdsPEM(name string) bool {
	data, err := k.s.ReadFile(name, keyfile.MaxSize)
	return err == nil && bytes.HasPrefix(data, []byte("-----BEGIN CERTIFICATE-----"))
}

// checkReplaceable refuses to overwrite a private key other than key, because the file may be its
// only copy. key is nil if it has not been generated yet.
func (k *keystore) checkReplaceable(name string, key crypto.Signer) error {
	if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if k.holdsPEM(name) {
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
	name     string        // "" = none
	keystore *keystore     // for a PKCS#12 name
	key      crypto.Signer // likewise
	edit     editor        // nil = the certificates are the whole content
	newKey   *keyOutput    // nil = the key stays

	rootIsDER bool // a renewal keeps the format of --root-out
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
	case cmdutil.IsPKCS12(o.name):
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
	if !s.WritesDER(o.name) {
		return []byte(c.PEM + c.ChainPEM), nil
	}
	renewal, err := renewalOf(c)
	if err != nil {
		return nil, err
	}
	if len(renewal.Chain) > 0 {
		s.Notef("a DER file holds one certificate, so %s omits the issuing CA; to include it, give --out a name that ends in .pem", cmp.Or(fileName(o.name), "the output"))
	}
	return renewal.New.Raw, nil
}
