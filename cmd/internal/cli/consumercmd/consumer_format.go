package consumercmd

import (
	"context"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/fileformat"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// formatFlagValues has the values of --format.
var formatFlagValues = map[string]fileformat.Format{"jwks": fileformat.JWKS, "ssh": fileformat.OpenSSH, "crl": fileformat.CRL, "pem": fileformat.PEM}

// chooseFormat returns the format of --out, which holds until the agent exits, and checks the flags that
// depend on it. It connects only if the key's purpose decides.
func chooseFormat(s *cmdutil.Session, connect func() (*client.Follower, error)) (fileformat.Format, error) {
	if s.String("out") == "" {
		return fileformat.Unknown, checkFormatFlags(s, fileformat.Unknown)
	}
	out := fileformat.Output{
		Name:      s.String("out"),
		Flag:      formatFlagValues[s.String("format")],
		Supported: []fileformat.Format{fileformat.JWKS, fileformat.PEM, fileformat.OpenSSH, fileformat.CRL},
		Purpose: func() (lifecycle.Purpose, error) {
			f, err := connect()
			if err != nil {
				return "", err
			}
			return findPurpose(s, f)
		},
	}
	if out.Flag == fileformat.Unknown && s.IsSet("roots") { // only CRLs are verified with roots
		out.Flag = fileformat.CRL
	}
	format, err := s.ChooseFormat(out)
	if err != nil {
		return format, err
	}
	return format, checkFormatFlags(s, format)
}

// findPurpose returns the purpose of the agent's key. Without --once, it waits for the cluster, as the
// first installation would.
func findPurpose(s *cmdutil.Session, f *client.Follower) (lifecycle.Purpose, error) {
	if err := findKey(s.Ctx, f, s.String("out")); err != nil {
		return "", err
	}
	for {
		ctx, cancel := context.WithTimeout(s.Ctx, s.Timeout)
		key, err := f.Client.Key(ctx, f.Key)
		cancel()
		if err == nil {
			return key.Purpose, nil
		}
		err = fmt.Errorf("find the purpose of %s (pass --format to install without a token): %w", f.Key, err)
		if s.Bool("once") {
			return "", err
		}
		warn(s.Ctx, f, "cannot choose the file's format; will retry", err)
		if !sleepUntil(s.Ctx, time.Now().Add(min(s.Duration("every"), retryDelay))) {
			return "", s.Ctx.Err()
		}
	}
}

func checkFormatFlags(s *cmdutil.Session, format fileformat.Format) error {
	out, crls := s.String("out"), format == fileformat.CRL
	switch {
	case !crls && (s.IsSet("roots") || s.IsSet("url")):
		return cmdutil.Usagef("--roots and --url require --format=crl")
	case crls && !s.IsSet("roots"):
		return cmdutil.Usagef("writing CRLs to %s requires --roots: pass the root certificates that the verifier trusts", out)
	case crls && s.IsSet("test-exec"):
		return cmdutil.Usagef("--test-exec cannot be used with --format=crl")
	case crls && isSamePath(out, s.String("roots")):
		return cmdutil.Usagef("--out and --roots must be different files")
	case !s.IsSet("revoked-out"):
		return nil
	case format == fileformat.JWKS: // released versions accept this
		s.Notef("warning: --revoked-out is ignored without --format=ssh")
		return nil
	case format != fileformat.OpenSSH:
		return cmdutil.Usagef("--revoked-out requires --format=ssh")
	case isSamePath(out, s.String("revoked-out")):
		return cmdutil.Usagef("--out and --revoked-out must be different files")
	case fileformat.Inspect(s.String("revoked-out")).Format == fileformat.OpenSSH: // sshd reads a KRL in place of a list of keys
		return nil
	}
	_, err := s.OutputFormat(s.String("revoked-out"), fileformat.KRL)
	return err
}
