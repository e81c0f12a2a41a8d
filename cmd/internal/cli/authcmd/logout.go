package authcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdLogout returns the logout command.
func NewCmdLogout() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "logout",
		Category: cmdutil.CategoryAccess,
		Summary:  "end a login",
		Description: `
			After a login with an SSH key, the command revokes the API token and deletes its file.

			After single sign-on, it deletes the context's tokens and revokes the refresh token at
			the identity provider. Console sessions then stay valid.

			The command revokes no certificate, and no API token from 'chancery token create'.`,
		Examples: []string{"chancery logout"},
		Sentence: "Logged out of {name}",
		Run:      logout,
	}
}

func logout(s *cmdutil.Session) error {
	if file := s.ContextFile(); file != "" {
		return cmdutil.Usagef("%s is a context file, and not a login: find its token's ID with chancery auth whoami, then run chancery token revoke ID", file)
	}
	contextName, ssoLogin, noContext := ssoFile(s)
	tokenFile := s.Profile.TokenFile
	if noContext != nil && tokenFile == "" {
		return noContext
	}
	// A context can have both kinds of login, and a failure of one must not keep the other valid.
	var ssoErr, tokenErr error
	object := "the login in " + tokenFile
	if noContext == nil {
		object = "context " + contextName
		ssoErr = logoutOfSSO(s, ssoLogin)
	}
	if tokenFile != "" && tokenFile != string(ssoLogin) {
		tokenErr = logoutOfToken(s, tokenFile)
	}
	if tokenErr == nil && s.Profile.Cert != "" {
		tokenErr = notALogin(s.Profile.Cert)
	}
	if err := cmp.Or(ssoErr, tokenErr); err != nil {
		return err
	}
	s.Announce(s.Summary(object))
	s.Receiptf("logged out of %s", object)
	return nil
}

// notALogin is the error for a credential that logout keeps. Success would suggest that commands are
// no longer authenticated.
func notALogin(file string) error {
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{
		Message: "commands still use " + file + ", which is not a login",
		Hint:    "to revoke an API token, find its ID with chancery auth whoami, then run chancery token revoke ID"}}
}

// logoutOfToken revokes the token of a login with an SSH key, and deletes its file. If the revocation
// fails, the file stays, so that the user can retry.
func logoutOfToken(s *cmdutil.Session, file string) error {
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) && hasStoredSigningKey(s) {
		return nil // an earlier logout has deleted it
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	me, err := c.WhoAmI(s.Ctx, client.Consistency(wire.Linearizable))
	switch {
	case wire.CodeOf(err) == wire.Unauthenticated && hasStoredSigningKey(s):
		// The login has expired or was revoked.
	case err != nil:
		return err
	default:
		if err := revokeLogin(s, c, string(me.TokenID), file); err != nil {
			return err
		}
	}
	if err := os.Remove(file); err != nil {
		return fmt.Errorf("the login is no longer valid, but its file remains: %w", err)
	}
	return nil
}

// hasStoredSigningKey reports whether an SSH key is stored for the token file, as after a login.
func hasStoredSigningKey(s *cmdutil.Session) bool {
	keys, err := config.LoadSigningKeys()
	return err == nil && keys.For(s.Profile) != ""
}

// revokeLogin revokes the caller's token, unless it is not a login: a service may depend on it.
func revokeLogin(s *cmdutil.Session, c *client.Client, id, file string) error {
	tokens, err := c.Tokens(s.Ctx, client.Page(1, id))
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(tokens.Items, func(t wire.Token) bool { return t.ID == id && t.Label == compose.LoginLabel }) {
		return notALogin(file)
	}
	// The revoked token cannot poll the operation, so this request must wait for the fence.
	op, err := c.RevokeToken(s.Ctx, id, client.Wait(wire.Fenced, wire.DefaultHold))
	if err != nil {
		return err
	}
	if !op.Has(wire.Fenced) {
		s.Notef("warning: the token is revoked, but not every node has confirmed it")
	}
	return nil
}
