package authcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const formerSuffix = ".former"

// A tokenRenewal replaces the caller's API token, in its token file or context file.
//
// The caller may have no other credential, and a token and its key cannot be replaced in one step. So the
// new pair is first stored in FILE.renewal and FILE.renewal.key. It is copied to FILE only after it has
// authenticated a request, and is removed last. A run that finds FILE.renewal continues with that token.
//
// A compromised node can pretend that the new token works, so the former pair is kept in FILE.former.
type tokenRenewal struct {
	s      *cmdutil.Session
	conn   *client.Client // uses the token in path
	path   string
	staged string

	former *wire.Token // nil if the token in path was already replaced, or is no longer valid
}

func renewToken(s *cmdutil.Session) error {
	ttl, err := s.Milliseconds("ttl")
	if err != nil {
		return err
	}
	conn, err := s.Client()
	if err != nil {
		return err
	}
	r := &tokenRenewal{s: s, conn: conn, path: s.Profile.TokenFile, staged: s.Profile.TokenFile + ".renewal"}
	for _, name := range []string{r.path, r.path + config.TokenKeySuffix} {
		if target, err := os.Readlink(name); err == nil {
			return cmdutil.Usagef("%s is a symbolic link to %s, which would keep the former token: specify the real file instead", name, target)
		}
	}
	if keyFile := r.path + config.TokenKeySuffix; s.ContextFileToken() == nil && !mayHoldTokenKey(s, keyFile) {
		return cmdutil.Usagef("%s is needed for the new token's signing key, but contains something else: move it aside", keyFile)
	}
	// Two concurrent runs could leave the token of one with the key of the other. The lock also shows
	// that the directory is writable, before a token is created.
	lock, err := osfile.Lock(r.staged + ".lock")
	if errors.Is(err, osfile.ErrLocked) {
		return fmt.Errorf("another process is renewing %s", r.path)
	}
	if err != nil {
		return fmt.Errorf("lock %s: %w", r.path, err)
	}
	defer lock.Close()

	t, err := r.resume()
	if err == nil && t == nil {
		t, err = r.start(ttl)
	}
	if err != nil {
		return err
	}
	return r.report(t)
}

// start creates a token and installs it. A principal's own token never waits for approval.
func (r *tokenRenewal) start(ttl lifecycle.Milliseconds) (*wire.Token, error) {
	var err error
	if r.former, err = ownAPIToken(r.s, r.conn); err != nil {
		return nil, err
	}
	if err := r.keepFormer(); err != nil {
		return nil, err
	}
	ctx, cancel := withGracePeriod(r.s.Ctx, tokenGracePeriod)
	defer cancel()
	// A node has reported the former token, so the client checks the principal, and ignores the lifetime.
	req := wire.CreateToken{Principal: r.former.Principal, Label: r.former.Label, TTL: ttl}
	created, err := makeToken(ctx, r.s, r.conn, req, client.RefuseOtherPrincipal())
	if err != nil {
		return nil, err
	}
	if created.Secret == "" {
		return nil, secretLostError(created)
	}
	next := client.Bearer{Token: created.Secret, SigningKey: config.TokenKey(created.PrivateKey)}
	if err := r.stage(next); err != nil {
		return nil, fmt.Errorf("%w; the new token is lost: chancery token revoke %s", err, created.ID)
	}
	t, err := r.authenticate(next)
	if err != nil {
		return nil, fmt.Errorf("check the new token: %w; %s is unchanged, so run chancery auth renew again", err, r.path)
	}
	return t, r.install(next)
}

// keepFormer copies the caller's file, and its key if there is one.
func (r *tokenRenewal) keepFormer() error {
	for _, suffix := range []string{"", config.TokenKeySuffix} {
		b, err := os.ReadFile(r.path + suffix)
		if err == nil {
			err = writePrivate(r.path+formerSuffix+suffix, b)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("keep a copy of the former token: %w", err)
		}
	}
	return nil
}

// resume finishes an earlier run. It returns nil if there is no staged token, or if the cluster rejects it.
func (r *tokenRenewal) resume() (*wire.Token, error) {
	next, err := r.readStaged()
	if err != nil || next.Token == "" {
		return nil, err
	}
	current, err := r.currentToken()
	if err != nil {
		return nil, err
	}
	if current == next.Token { // the earlier run has checked it, and may not have copied its key
		if err := r.install(next); err != nil {
			return nil, err
		}
		return ownAPIToken(r.s, r.conn)
	}

	t, err := r.authenticate(next)
	if wire.CodeOf(err) == wire.Unauthenticated {
		return nil, nil // path still has the former token and its key
	}
	if err != nil {
		return nil, fmt.Errorf("check the token in %s: %w", r.staged, err)
	}
	r.former, err = ownAPIToken(r.s, r.conn)
	if err != nil && wire.CodeOf(err) != wire.Unauthenticated {
		return nil, err
	}
	if r.former != nil && r.former.Principal != t.Principal {
		return nil, cmdutil.Usagef("%s contains a token of %s, but you are %s: move it aside", r.staged, t.Principal, r.former.Principal)
	}
	return t, r.install(next)
}

// authenticate checks that the cluster accepts a token and has its signing key.
func (r *tokenRenewal) authenticate(next client.Bearer) (*wire.Token, error) {
	conn, err := r.s.ClientWithToken(next)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	t, err := ownAPIToken(r.s, conn)
	if err != nil {
		return nil, err
	}
	if t.SigningKey != "" && t.SigningKey != next.SigningKey.Public() {
		return nil, fmt.Errorf("its signing key is missing: delete %s", r.staged)
	}
	return t, nil
}

// stage stores a new token. Its key comes first, so that a staged token is always complete.
func (r *tokenRenewal) stage(next client.Bearer) error {
	if err := r.removeStaged(); err != nil {
		return err
	}
	if next.SigningKey != "" {
		if err := writePrivate(r.staged+config.TokenKeySuffix, []byte(next.SigningKey)); err != nil {
			return err
		}
	}
	return writePrivate(r.staged, []byte(next.Token+"\n"))
}

// readStaged returns the zero value if no token is staged.
func (r *tokenRenewal) readStaged() (client.Bearer, error) {
	token, err := readTokenFile(r.staged)
	if errors.Is(err, fs.ErrNotExist) {
		return client.Bearer{}, nil
	}
	if err != nil {
		return client.Bearer{}, err
	}
	key, err := os.ReadFile(r.staged + config.TokenKeySuffix)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return client.Bearer{}, fmt.Errorf("read the new signing key: %w", err)
	}
	return client.Bearer{Token: token, SigningKey: config.TokenKey(key)}, nil
}

func (r *tokenRenewal) removeStaged() error {
	for _, name := range []string{r.staged, r.staged + config.TokenKeySuffix} {
		if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("clean up: %w", err)
		}
	}
	return nil
}

func (r *tokenRenewal) currentToken() (string, error) {
	if source := r.s.ContextFileToken(); source != nil {
		bearer, err := source(r.s.Ctx)
		return bearer.Token, err
	}
	return readTokenFile(r.path)
}

func readTokenFile(name string) (string, error) {
	b, err := os.ReadFile(name)
	if err != nil {
		return "", fmt.Errorf("read the token: %w", err)
	}
	return userinput.Token(name, b)
}

// install replaces the caller's token and key, and then removes the staged ones.
func (r *tokenRenewal) install(next client.Bearer) error {
	if err := r.replace(next); err != nil {
		return fmt.Errorf("%w; the new token is in %s: to finish, run chancery auth renew again", err, r.staged)
	}
	return r.removeStaged()
}

// replace writes the token before its key. So while path has the former token, it also has the former key.
func (r *tokenRenewal) replace(next client.Bearer) error {
	if r.s.ContextFileToken() != nil {
		file, err := config.ReadFile(r.path)
		if err != nil {
			return err
		}
		file.Token, file.SigningKey = next.Token, next.SigningKey
		return writePrivate(r.path, []byte(file.Encode()))
	}
	if err := writePrivate(r.path, []byte(next.Token+"\n")); err != nil {
		return err
	}
	if next.SigningKey == "" {
		return nil
	}
	return writePrivate(r.path+config.TokenKeySuffix, []byte(next.SigningKey))
}

func (r *tokenRenewal) report(t *wire.Token) error {
	if t.SigningKey == "" {
		r.s.Notef("warning: the new token has no signing key: tokens get one only after an upgrade has raised the cluster's format, " +
			"and only if the principal has no SSH key; if you need one, run chancery auth renew again after the raise")
	}
	if r.former != nil && t.ExpiresAt < r.former.ExpiresAt && !r.s.IsSet("ttl") {
		r.s.Notef("warning: the new token expires before the former one; for a longer lifetime, run chancery auth renew --ttl DURATION")
	}
	v := output.View{Value: t, Names: []string{t.Principal}, Summary: r.s.Summary(t.Principal)}
	v.AddField("principal", t.Principal)
	v.AddField("token", t.ID)
	v.AddField("file", r.path)
	v.AddField("until", output.Time(t.ExpiresAt))
	addToken(v.Summary, &wire.CreatedToken{Token: *t})
	v.Summary.AddField("File", r.path)
	if r.former != nil {
		v.AddField("former token", r.former.ID+", valid until "+output.Time(r.former.ExpiresAt))
		v.AddField("former file", r.path+formerSuffix)
		v.Summary.AddField("Former token", r.path+formerSuffix)
		v.Summary.Next = output.Step{Label: "If nothing else uses the former token, revoke it", Command: "chancery token revoke " + r.former.ID}
	}
	return r.s.Print(v)
}

// ownAPIToken returns the token that authenticates conn. A login or a console session is an error.
func ownAPIToken(s *cmdutil.Session, conn *client.Client) (*wire.Token, error) {
	me, err := conn.WhoAmI(s.Ctx)
	if err != nil {
		return nil, err
	}
	for cursor := ""; ; {
		page, err := conn.Tokens(s.Ctx, client.Query(wire.QueryActor, me.Principal), client.Page(wire.MaxListLimit, cursor))
		if err != nil {
			return nil, err
		}
		for _, t := range page.Items {
			if t.ID == string(me.TokenID) && t.Label != command.LoginLabel && t.Label != lifecycle.SessionLabel {
				return &t, nil
			}
		}
		if cursor = string(page.Next); cursor == "" {
			return nil, cmdutil.Usagef("%s does not contain an API token: to renew a login, run chancery login", s.Profile.TokenFile)
		}
	}
}
