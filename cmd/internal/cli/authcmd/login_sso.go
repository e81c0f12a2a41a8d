package authcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/sso"
	"github.com/chancery-project/chancery/transport/wire"
)

// ssoTimeout leaves time for a password and a second factor.
const ssoTimeout = 5 * time.Minute

// loginWithSSO saves nothing until a node has accepted the ID token.
func loginWithSSO(s *cmdutil.Session) error {
	switch port := s.Int("callback-port"); {
	case s.IsSet("out"):
		return cmdutil.Usagef("--sso saves the login in the context, and cannot be combined with --out")
	case s.IsSet("callback-port") && s.Bool("device"):
		return cmdutil.Usagef("--callback-port cannot be combined with --device")
	case port < 0 || port > math.MaxUint16:
		return cmdutil.Usagef("--callback-port must be between 1 and %d", math.MaxUint16)
	}
	contextName, file, err := ssoFile(s)
	if err != nil {
		return err
	}
	s.SetTimeout(ssoTimeout)
	var bearer atomic.Pointer[client.Bearer]
	bearer.Store(new(client.Bearer)) // the providers are listed without a credential
	s.Profile.Cert, s.Profile.CertKey, s.Profile.TokenFile = "", "", ""
	s.TokenSource = func(context.Context) (client.Bearer, error) { return *bearer.Load(), nil }
	c, err := s.Client()
	if err != nil {
		return err
	}
	provider, err := findProvider(s.Ctx, c, s.String("sso"))
	if err != nil {
		return err
	}
	if err := file.CheckProvider(s.Ctx, provider); err != nil {
		return err
	}
	tokens, err := authenticateAt(s, provider)
	if err != nil {
		return err
	}
	bearer.Store(&client.Bearer{Token: tokens.ID, Principal: s.String("principal")})
	me, err := c.WhoAmI(s.Ctx)
	if err != nil {
		return fmt.Errorf("the cluster did not accept the login at %s: %w", provider.Name, err)
	}
	// With the principal saved, the login keeps working if the person joins a second group.
	if err := file.Save(s.Ctx, sso.Login{Provider: provider, Principal: me.Principal, Tokens: tokens}); err != nil {
		return err
	}
	if err := useTokenFile(contextName, string(file)); err != nil {
		return err
	}
	if key := cmp.Or(s.String("sign-as"), os.Getenv("CHANCERY_SIGN_AS")); key != "" {
		storeSigningKey(s, string(file), key)
	}
	s.Announce(s.Summary(fmt.Sprintf("%s (%s at %s)", me.Principal, me.Person, provider.Name)))
	s.Receiptf("logged in as %s (%s at %s)", me.Principal, me.Person, provider.Name)
	if env := config.Environment(); env.Cert != "" || env.TokenFile != "" {
		s.Notef("warning: the credential in CHANCERY_CERT or CHANCERY_TOKEN_FILE overrides this login unless you pass --context")
	}
	if tokens.Refresh == "" {
		s.Notef("warning: %s issued no refresh token, so the login expires at %s", provider.Name, output.Time(me.ExpiresAt))
	}
	if s.Format == output.FormatJSON || s.Format == output.FormatYAML {
		return s.Print(output.View{Value: me})
	}
	return nil
}

// ssoFile returns the selected context and the file for its login.
func ssoFile(s *cmdutil.Session) (contextName string, file sso.File, err error) {
	all, err := config.Load()
	if err != nil {
		return "", "", err
	}
	contextName = selectedContext(s, all)
	if _, known := all.Contexts[contextName]; !known {
		return "", "", cmdutil.Usagef("single sign-on requires a context: chancery context add NAME --addr ... --ca ...")
	}
	file, err = sso.FileOf(contextName)
	return contextName, file, err
}

func findProvider(ctx context.Context, c *client.Client, name string) (wire.LoginProvider, error) {
	list, err := c.LoginProviders(ctx)
	if err != nil {
		return wire.LoginProvider{}, err
	}
	var names []string
	for _, p := range list.Items {
		names = append(names, p.Name)
	}
	if i := slices.Index(names, name); i >= 0 {
		return list.Items[i], nil
	}
	missing := wire.Errorf(wire.NotFound, "the cluster has no single sign-on provider %q", name)
	if len(names) == 0 {
		return wire.LoginProvider{}, missing.WithHint("an admin can add one: chancery idp add NAME --issuer URL --audience CLIENT_ID --sso")
	}
	return wire.LoginProvider{}, missing.WithHint("pass one of these to --sso: %s", strings.Join(names, ", "))
}

// authenticateAt never falls back to the device flow, because device codes are used for phishing.
func authenticateAt(s *cmdutil.Session, settings wire.LoginProvider) (sso.Tokens, error) {
	p, err := sso.Discover(s.Ctx, settings)
	if err != nil {
		return sso.Tokens{}, err
	}
	defer p.Close()
	// Unlike notes, the instructions are also printed with -o json.
	if s.Bool("device") {
		return p.DeviceLogin(s.Ctx, func(url, code string) {
			fmt.Fprintf(s.ErrOut, "to log in, open %s and enter the code %s\n", output.Sanitize(url), output.Sanitize(code))
		})
	}
	return p.BrowserLogin(s.Ctx, uint16(s.Int("callback-port")), func(url string) {
		fmt.Fprintf(s.ErrOut, "log in with your browser; if it does not open, visit:\n%s\n", output.Sanitize(url))
		if err := startBrowser(url); err != nil {
			s.Notef("warning: cannot open a browser: %v", err)
		}
	})
}

// logoutOfSSO deletes the context's tokens, and revokes its refresh token.
func logoutOfSSO(s *cmdutil.Session, file sso.File) error {
	login, err := file.Remove(s.Ctx)
	if err != nil {
		return err
	}
	switch err := login.Revoke(s.Ctx); {
	case errors.Is(err, sso.ErrNoRevocation):
		s.Notef("warning: %v, so a copy of the refresh token would stay valid", err)
	case err != nil:
		return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Hint: "end the session in your account at " + login.Provider.Issuer},
			Cause: fmt.Errorf("deleted the tokens, but cannot revoke the refresh token: %w", err)}
	}
	return nil
}
