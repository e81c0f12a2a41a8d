package certcmd

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/certfile"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/fileformat"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// renewalFiles reads and writes the files of cert renew. It reads them for each renewal, because
// they may be replaced while the daemon runs.
type renewalFiles struct {
	s       *cmdutil.Session
	in, out string
	keyFile string    // empty if the key is in the PKCS#12 file in
	store   *keystore // nil without --password-file
}

// keyExtensions lists the extensions of the key file for a certificate's, most likely first.
var keyExtensions = map[string][]string{".pem": {".key", ".pk8"}, ".der": {".pk8", ".key"}}

// keyFileBeside returns the existing key file that has the same stem as certFile, or "".
func keyFileBeside(certFile string) string {
	extension := filepath.Ext(certFile)
	for _, keyExtension := range keyExtensions[extension] {
		name := strings.TrimSuffix(certFile, extension) + keyExtension
		if _, err := os.Stat(name); err == nil {
			return name
		}
	}
	return ""
}

func isDER(name string) bool { return fileformat.Inspect(name).Format == fileformat.DER }

func newRenewalFiles(s *cmdutil.Session, in, keyFile, out string) (f renewalFiles, err error) {
	if keyFile == "" && !isPKCS12(in) {
		if _, err := os.Stat(in); in != "-" && errors.Is(err, fs.ErrNotExist) {
			return f, missingCertificateFile(in)
		}
		return f, cmdutil.Usagef("chancery cert renew requires --key-file FILE, unless the certificate is in a PKCS#12 file")
	}
	root := s.String("root-out")
	if cmdutil.SameFile(root, in) || cmdutil.SameFile(root, out) || (fileName(root) != "" && cmdutil.SamePath(root, out)) {
		return f, cmdutil.Usagef("--root-out names the certificate's file: choose another one")
	}
	if cmdutil.SameFile(root, keyFile) {
		return f, cmdutil.Usagef("--root-out names the private key's file: choose another one")
	}
	f = renewalFiles{s: s, in: in, out: out, keyFile: keyFile}
	if f.store, err = openKeystore(s, in, out); err != nil {
		return f, err
	}
	if s.Bool("legacy-pkcs12") && f.keystoreEditor(nil) != nil {
		s.Notef("warning: --legacy-pkcs12 applies only to a new file from PEM; %s keeps its encryption", out)
	}
	if s.IsSet("alias") && f.keystoreEditor(nil) != nil && f.store.alias(f.keystoreSource()) != s.String("alias") {
		s.Notef("warning: --alias applies only to a new file from PEM; %s keeps its alias, which keytool -changealias changes", out)
	}
	if err := checkNewRootOut(s); err != nil || !s.Bool("daemon") {
		return f, err
	}
	return f, f.checkAtStartup()
}

// checkAtStartup reports what would make the daemon's first renewal fail weeks later. It leaves
// unreadable files and a full disk to the daemon's retries.
func (f renewalFiles) checkAtStartup() error {
	var key crypto.Signer
	cert, err := f.certificate()
	if err == nil && (writesPKCS12(f.s, f.out) || f.s.Bool("new-key")) {
		key, err = f.key()
	}
	if err != nil {
		return nil //nolint:nilerr // the daemon logs it and retries
	}
	if f.s.Bool("new-key") {
		var next crypto.Signer
		if next, err = nextKey(f.s, key.Public()); err == nil {
			_, err = f.prepareNewKey(cert, key, next)
		}
	} else {
		_, err = f.prepare(cert, key)
	}
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return nil
	}
	return err
}

func (f renewalFiles) certificate() (*x509.Certificate, error) {
	if err := cmdutil.FinishPair(f.in); err != nil {
		return nil, fmt.Errorf("finish an interrupted renewal of %s: %w", f.in, err)
	}
	if !f.isKeystore(f.in) {
		return f.readLeaf(f.in)
	}
	_, cert, err := f.store.read(f.in)
	return cert, err
}

// readLeaf returns a file's certificate. If it has several, the one for the private key is meant.
func (f renewalFiles) readLeaf(name string) (*x509.Certificate, error) {
	cert, err := f.s.ReadCertificate(name, true)
	if err == nil || name == "-" {
		return cert, err
	}
	data, readErr := readRaw(name)
	all, parseErr := userinput.Certificates(name, data)
	if readErr != nil || parseErr != nil || f.keyFile == "" {
		return nil, err
	}
	key, keyErr := f.key()
	if keyErr != nil {
		return nil, err
	}
	own := slices.DeleteFunc(all, func(c *x509.Certificate) bool { return c.IsCA || !keyfile.SameKey(c.PublicKey, key.Public()) })
	if len(own) != 1 {
		return nil, err
	}
	return own[0], nil
}

func (f renewalFiles) isKeystore(name string) bool {
	return f.store != nil && isPKCS12(name)
}

func (f renewalFiles) key() (key crypto.Signer, err error) {
	if f.keyFile != "" {
		return f.s.ReadPrivateKey(f.keyFile)
	}
	key, _, err = f.store.read(f.in)
	return key, err
}

// prepare returns the output for the successor of cert, after checking that it can be written and
// that nothing else in it would be lost.
func (f renewalFiles) prepare(cert *x509.Certificate, key crypto.Signer) (outputFile, error) {
	out := outputFile{name: f.out, keystore: f.store, key: key, isRenewal: true}
	var err error
	if f.store != nil && writesPKCS12(f.s, f.out) {
		out.format = fileformat.PKCS12
		out.edit, err = f.keystoreEditor(key.Public()), f.store.checkReplaceable(f.out, key)
	} else if out.edit = f.textEditor(cert); out.edit == nil {
		out.format, err = f.s.OutputFormat(f.out, fileformat.PEM, fileformat.DER)
		if err == nil {
			err = f.s.ProtectKeys(f.out)
		}
	}
	if err != nil {
		return out, err
	}
	if out.edit != nil {
		if _, err := out.edit(certfile.Renewal{New: cert}); err != nil {
			return out, &cmdutil.Error{Cause: fmt.Errorf("cannot renew the certificate in %s: %w; no request was sent", f.out, err),
				ErrorInfo: cmdutil.ErrorInfo{Hint: "write the certificate to a new file with --out FILE.pem"}}
		}
	}
	return out, cmdutil.CheckReplaceable(f.out)
}

// An editor returns the new content of an existing file. It sets Old itself, and reads the file on
// each call, so that it keeps changes from the time of the request.
type editor func(certfile.Renewal) ([]byte, error)

// keystoreSource returns the output file, or the input file if the output is new.
func (f renewalFiles) keystoreSource() string {
	if _, err := os.Stat(f.out); errors.Is(err, fs.ErrNotExist) {
		return f.in
	}
	return f.out
}

// keystoreEditor edits the content of keystoreSource. It returns nil if that is not a keystore. The
// editor fails unless the file still has key.
func (f renewalFiles) keystoreEditor(key crypto.PublicKey) editor {
	source := f.keystoreSource()
	if !f.isKeystore(source) {
		return nil
	}
	return func(r certfile.Renewal) ([]byte, error) {
		data, err := readRaw(source)
		if err != nil {
			return nil, err
		}
		if _, r.Old, err = f.store.parse(source, data); err != nil {
			return nil, err
		}
		if !keyfile.SameKey(r.Old.PublicKey, key) {
			return nil, errors.New("the file now has another private key")
		}
		return certfile.RenewPKCS12(data, f.store.password, r)
	}
}

// textEditor edits the output file if it has a certificate for the key of cert. Otherwise it returns
// nil, and the file is an ordinary --out.
func (f renewalFiles) textEditor(cert *x509.Certificate) editor {
	if info, err := os.Stat(f.out); f.out == "-" || err != nil || !info.Mode().IsRegular() {
		return nil
	}
	old, err := f.readLeaf(f.out)
	if err != nil || !keyfile.SameKey(old.PublicKey, cert.PublicKey) {
		return nil
	}
	return func(r certfile.Renewal) ([]byte, error) {
		data, err := readRaw(f.out)
		if err != nil {
			return nil, err
		}
		if r.Old = old; !bytes.Equal(bytes.TrimRight(data, "\r\n"), bytes.TrimRight(old.Raw, "\r\n")) {
			return certfile.RenewPEM(data, r)
		}
		if r.Chain != nil && !bytes.Equal(r.New.RawIssuer, old.RawIssuer) {
			f.s.Notef("warning: %s is DER and cannot hold the chain, which has changed: to get the chain, renew to a PEM file with --out", f.out)
		}
		return r.New.Raw, nil
	}
}

// readRaw reads a file without the normalization that Session.ReadFile applies to a --key-file.
func readRaw(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return userinput.Read(name, f, max(keyfile.MaxSize, userinput.MaxCertificateFile))
}

// renewalOf parses the certificates of a response.
func renewalOf(c *wire.IssuedCertificate) (r certfile.Renewal, err error) {
	chain, err := userinput.Certificates("the response", []byte(c.PEM+c.ChainPEM))
	if err != nil {
		return r, err
	}
	r = certfile.Renewal{New: chain[0], Chain: chain[1:], Now: time.Now()}
	if c.RootPEM != "" {
		r.Root, err = userinput.CA("the response", []byte(c.RootPEM))
	}
	return r, err
}
