package certcmd

import (
	"crypto"
	"crypto/x509"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// renewalFiles reads the PEM or PKCS#12 files of cert renew. It reads them for each renewal, because
// they may be replaced while the daemon runs.
type renewalFiles struct {
	s       *cmdutil.Session
	in, out string
	store   *keystore // nil if neither file is PKCS#12
}

func newRenewalFiles(s *cmdutil.Session, in, out string) (f renewalFiles, err error) {
	if s.String("key-file") == "" && !cmdutil.IsPKCS12(in) {
		return f, cmdutil.Usagef("chancery cert renew requires --key-file FILE, unless the certificate is in a .p12 or .pfx file")
	}
	if err := requirePEMNames(s, "root-out"); err != nil {
		return f, err
	}
	f = renewalFiles{s: s, in: in, out: out}
	if f.store, err = openKeystore(s, in, out); err != nil {
		return f, err
	}
	if cmdutil.IsPKCS12(out) {
		return f, s.ProtectKeys(s.String("root-out")) // key checks out
	}
	return f, s.ProtectKeys(out, s.String("root-out"))
}

func (f renewalFiles) certificate() (*x509.Certificate, error) {
	if !cmdutil.IsPKCS12(f.in) || f.store.holdsPEM(f.in) {
		return f.s.ReadCertificate(f.in, true)
	}
	_, cert, err := f.store.read(f.in)
	return cert, err
}

// key returns the private key, after checking that the output would not overwrite another one.
func (f renewalFiles) key() (key crypto.Signer, err error) {
	if name := f.s.String("key-file"); name != "" {
		key, err = f.s.ReadPrivateKey(name)
	} else {
		key, _, err = f.store.read(f.in)
	}
	if err == nil && cmdutil.IsPKCS12(f.out) {
		err = f.store.checkReplaceable(f.out, key)
	}
	return key, err
}
