package certcmd

import (
	"cmp"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"os"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/cmd/internal/certfile"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// A keyOutput is the part of an outputFile that replaces the certificate's private key.
type keyOutput struct {
	certfile.KeyChange
	file string            // empty if the key is only in the certificate's file
	old  *x509.Certificate // nil unless the key's file may have a copy of it
}

// nextKey generates a key to replace old, of the same type unless --key-type is set.
func nextKey(s *cmdutil.Session, old crypto.PublicKey) (crypto.Signer, error) {
	if s.IsSet("key-type") {
		return newKey(s.String("key-type"))
	}
	kind, err := pki.KeyType(old)
	if err != nil {
		return nil, err
	}
	return newKey(kind)
}

// prepareNewKey is prepare for a successor with the key next.
func (f renewalFiles) prepareNewKey(cert *x509.Certificate, key, next crypto.Signer) (outputFile, error) {
	if !cmdutil.SameFile(f.in, f.out) {
		return outputFile{}, cmdutil.Usagef("a new key replaces the old one, so the certificate must be renewed in place: remove --out, or renew a copy of the files")
	}
	out, err := f.prepare(cert, key)
	if err != nil {
		return out, err
	}
	out.newKey = &keyOutput{KeyChange: certfile.KeyChange{Old: key.Public(), New: next}, file: f.keyFile, old: cert}
	if out.edit == nil {
		return out, out.newKeyError(errors.New("the file does not have a certificate for the old key in the form that its name implies"))
	}
	return out, out.checkNewKey(certfile.Renewal{New: cert})
}

// checkNewKey is a dry run of writeNewKey.
func (o outputFile) checkNewKey(r certfile.Renewal) error {
	cert, key, err := o.withNewKey(r, nil)
	if err == nil && key != nil {
		err = cmdutil.CheckPair(cert, *key)
	}
	return o.newKeyError(err)
}

func (o outputFile) newKeyError(err error) error {
	if err == nil {
		return nil
	}
	return &cmdutil.Error{Cause: fmt.Errorf("cannot replace the key in %s: %w; no certificate was issued", cmp.Or(o.newKey.file, o.name), err),
		ErrorInfo: cmdutil.ErrorInfo{Hint: "keep the key and the certificate in one writable PEM or PKCS#12 file, or write new files with chancery cert issue"}}
}

// writeNewKey replaces the certificate and its key in one step. chain is the content of the certificate's
// file if that has no editor.
func (o outputFile) writeNewKey(r certfile.Renewal, chain []byte) error {
	cert, key, err := o.withNewKey(r, chain)
	switch {
	case err != nil:
		return err
	case key == nil:
		return cmdutil.ReplaceFile(cert.Name, cert.Data, cmdutil.SecretMode)
	}
	return cmdutil.ReplacePair(cert, *key)
}

// withNewKey returns the new content of the files. key is nil if one file has both.
func (o outputFile) withNewKey(r certfile.Renewal, chain []byte) (cert cmdutil.File, key *cmdutil.File, err error) {
	k := o.newKey
	cert, r.Key = cmdutil.File{Name: o.name, Data: chain}, &k.KeyChange
	if o.edit != nil {
		if cert.Data, err = o.edit(r); err != nil || k.file == "" {
			return cert, nil, err
		}
	}
	if info, err := os.Stat(k.file); err != nil || k.file == "-" || !info.Mode().IsRegular() {
		return cert, nil, errors.New("not a regular file")
	}
	data, err := readRaw(k.file)
	if err != nil {
		return cert, nil, err
	}
	r.Old = k.old
	if data, err = certfile.RenewKeyFile(data, r); err != nil || cmdutil.SameFile(k.file, o.name) {
		return cert, nil, err
	}
	return cert, &cmdutil.File{Name: k.file, Data: data}, nil
}
