package certcmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

// rootOut returns the file of --root-out. store is nil without --password-file.
func rootOut(s *cmdutil.Session, store *keystore) cmdutil.TrustFile {
	file := cmdutil.TrustFile{Name: s.String("root-out")}
	if store != nil {
		file.Password = store.password
	}
	return file
}

// checkNewRootOut refuses a name for --root-out that can never work. Any problem with an existing file
// is reported after the renewal instead, so that it cannot make the certificate expire.
func checkNewRootOut(s *cmdutil.Session) error {
	if _, err := os.Stat(s.String("root-out")); err == nil {
		return nil
	}
	return s.CheckTrustFileName(rootOut(s, nil))
}

// updateRootOut adds the certificate's root to --root-out. Its error is worded for a caller that goes
// on to write the certificate.
func updateRootOut(s *cmdutil.Session, out outputFile, c *wire.IssuedCertificate) error {
	file := rootOut(s, out.keystore)
	if file.Name == "" {
		return nil
	}
	var err error
	if c.RootPEM != "" {
		err = s.UpdateTrustFile(file, c.RootPEM, c.RevokedRootKIDs)
	} else if _, missing := os.Stat(file.Name); missing != nil || !out.isRenewal { // otherwise the user has supplied the root
		err = fmt.Errorf("the root of %s is external: chancery issuer show %[1]s", c.Issuer)
	} else {
		err = s.RemoveRevokedRoots(file, c.RevokedRootKIDs)
	}
	if err == nil {
		return nil
	}
	e := cmdutil.DescribeError(err)
	message := fmt.Sprintf("the certificate was written to %s, but --root-out was not written: %s", cmp.Or(fileName(out.name), "the output"), e.Message)
	return withHint(rootOutError(message), e.Hint)
}

// A rootOutError reports that a certificate was written, but --root-out was left unchanged. It does not
// wrap its cause, which callers could mistake for a refusal of the certificate.
type rootOutError string

func (e rootOutError) Error() string { return string(e) }

func isRootOutError(err error) bool {
	_, ok := errors.AsType[rootOutError](err)
	return ok
}

// logRootOutError reports an error that must not stop a daemon.
func (r *renewer) logRootOutError(err error) {
	if err != nil {
		r.log.Error("cannot update --root-out; the next renewal will retry", "file", r.file, "err", err, "hint", cmdutil.DescribeError(err).Hint)
	}
}
