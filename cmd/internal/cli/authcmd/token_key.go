package authcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// A tokenKeyFile is the name of the file for the signing key of a new token. It is empty if the key cannot
// be stored, and the token then gets none.
type tokenKeyFile string

// newTokenKeyFile returns the file beside the token's, which is nil for stdout. It may replace the key of an
// earlier token, whose file no longer exists, but never another file.
func newTokenKeyFile(s *cmdutil.Session, token *cmdutil.SecretFile) tokenKeyFile {
	if token == nil {
		return ""
	}
	name := s.String("out") + config.TokenKeySuffix
	if mayHoldTokenKey(s, name) {
		return tokenKeyFile(name)
	}
	s.Notef("warning: %s is in use, so the token gets no signing key; if it must make changes, choose another --out", name)
	return ""
}

// mayHoldTokenKey reports whether a file is absent, or contains the signing key of a token.
func mayHoldTokenKey(s *cmdutil.Session, name string) bool {
	info, err := os.Lstat(name)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	if !info.Mode().IsRegular() {
		return false
	}
	b, err := s.ReadFile(name, userinput.MaxKeyFile)
	return err == nil && config.TokenKey(b).Public() != ""
}

// wouldGetTokenKey reports whether a principal depends on its tokens' keys to make changes. It only selects
// a warning, so it waits briefly, and returns false if the principal cannot be read.
func wouldGetTokenKey(s *cmdutil.Session, principal string) bool {
	ctx, cancel := context.WithTimeout(s.Ctx, 2*time.Second)
	defer cancel()
	p, err := s.Conn.Principal(ctx, principal)
	if err != nil || len(p.SSHKeys) > 0 {
		return false
	}
	return slices.ContainsFunc(p.Roles, func(role string) bool {
		grant, err := lifecycle.ParseGrant(role)
		return err == nil && (grant.Role == lifecycle.Admin || grant.Role == lifecycle.Operator)
	})
}

// options returns the options for the request that creates the token.
func (f tokenKeyFile) options() []client.Option {
	if f == "" {
		return []client.Option{client.WithoutSigningKey()}
	}
	return nil
}

// write stores the token's signing key, if it has one.
func (f tokenKeyFile) write(t *wire.CreatedToken) error {
	if t.PrivateKey == "" {
		return nil
	}
	if err := writePrivate(string(f), []byte(t.PrivateKey)); err != nil {
		return fmt.Errorf("write the token's signing key: %w; run chancery token revoke %s, then create another", err, t.ID)
	}
	return nil
}
