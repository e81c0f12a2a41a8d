package sso

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

// A Login is the content of a File. After a logout, only Provider remains.
type Login struct {
	Provider  wire.LoginProvider `json:"provider"`
	Principal string             `json:"principal,omitempty"`
	Tokens
}

// File is the path of the file that stores a context's login.
//
// Every method holds a lock on a file beside it, from reading to writing. Providers accept a
// refresh token once and revoke the login if they see it again, so two commands must never
// refresh at the same time. Readers take the lock too, because Windows cannot replace an open file.
type File string

// FileOf returns the File of a context.
func FileOf(contextName string) (File, error) {
	dir, err := config.Dir()
	return File(filepath.Join(dir, contextName+config.SSOFileSuffix)), err
}

// Configure makes a client refresh its token if the token file is a File.
func Configure(cfg *client.Config) {
	if strings.HasSuffix(cfg.TokenFile, config.SSOFileSuffix) {
		cfg.TokenSource = File(cfg.TokenFile).Bearer
	}
}

// CheckProvider refuses a provider whose issuer, client ID or CA differs from that of the first login.
// Otherwise a hostile node could collect the person's ID tokens for another application, or let
// someone on the network impersonate the provider.
func (f File) CheckProvider(ctx context.Context, p wire.LoginProvider) error {
	return f.update(ctx, func(l *Login) error {
		var changed *wire.Error
		switch pinned := l.Provider; {
		case pinned.Issuer == "":
			return nil
		case pinned.Issuer != p.Issuer || pinned.ClientID != p.ClientID:
			changed = wire.Errorf(wire.LoginFailed, "the cluster specifies the issuer %.200q and client ID %.200q, but this context first logged in with %q and %q",
				p.Issuer, p.ClientID, pinned.Issuer, pinned.ClientID)
		case p.CA != pinned.CA:
			changed = wire.Errorf(wire.LoginFailed, "the cluster specifies another CA for %q than this context first logged in with", pinned.Issuer)
		default:
			return nil
		}
		return changed.WithHint("a node may be compromised; if your admin confirms the new values, delete %s and log in again", f)
	})
}

// Save replaces the login.
func (f File) Save(ctx context.Context, login Login) error {
	return f.update(ctx, func(l *Login) error {
		*l = login
		return nil
	})
}

// Bearer returns the ID token, and refreshes it first if it expires soon. It is a client.TokenSource.
func (f File) Bearer(ctx context.Context) (bearer client.Bearer, err error) {
	err = f.update(ctx, func(l *Login) error {
		if err := f.keepFresh(ctx, l); err != nil {
			return err
		}
		bearer = client.Bearer{Token: l.ID, Principal: l.Principal}
		return nil
	})
	return bearer, err
}

func (f File) keepFresh(ctx context.Context, l *Login) error {
	c, err := parseClaims(l.ID)
	switch {
	case err != nil:
		return f.loginRequired(l, "you are not logged in")
	case time.Now().Before(c.refreshAt()):
		return nil
	case l.Refresh == "":
		err = errors.New("the identity provider issued no refresh token")
	default:
		if err = l.refresh(ctx, c.Subject); err == nil {
			return nil
		}
	}
	switch {
	case l.ID != "" && time.Now().Before(c.Expiry.Time()):
		return nil // the old token still works
	case wire.CodeOf(err) == wire.IDPUnreachable:
		return err
	}
	return f.loginRequired(l, "your login has expired: "+err.Error())
}

func (l *Login) refresh(ctx context.Context, subject string) error {
	p, err := Discover(ctx, l.Provider)
	if err != nil {
		return err
	}
	defer p.Close()
	l.Tokens, err = p.refresh(ctx, l.Tokens, subject)
	return err
}

func (f File) loginRequired(l *Login, why string) error {
	provider := "NAME"
	if l.Provider.Name != "" {
		provider = shell.Quote(l.Provider.Name)
	}
	contextName := strings.TrimSuffix(filepath.Base(string(f)), config.SSOFileSuffix)
	return wire.Errorf(wire.Unauthenticated, "%s", why).WithHint("chancery login --sso %s --context %s", provider, shell.Quote(contextName))
}

// Remove deletes the tokens and returns the login that had them. It keeps the provider, for
// CheckProvider.
func (f File) Remove(ctx context.Context) (removed Login, err error) {
	err = f.update(ctx, func(l *Login) error {
		removed, *l = *l, Login{Provider: l.Provider}
		return nil
	})
	return removed, err
}

// Revoke revokes the login's refresh token at the provider, if it has one.
func (l *Login) Revoke(ctx context.Context) error {
	if l.Refresh == "" {
		return nil
	}
	p, err := Discover(ctx, l.Provider)
	if err != nil {
		return err
	}
	defer p.Close()
	return p.revoke(ctx, l.Refresh)
}

// update calls change with the stored login, which is zero if there is none. It stores any change,
// even if change fails.
func (f File) update(ctx context.Context, change func(*Login) error) error {
	lock, err := f.lock(ctx)
	if err != nil {
		return fmt.Errorf("lock %s: %w", f, err)
	}
	defer lock.Close()
	var l Login
	switch stored, err := os.ReadFile(string(f)); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return fmt.Errorf("read the login: %w", err)
	case json.Unmarshal(stored, &l) != nil: // the error could quote a token
		return fmt.Errorf("%s is damaged: delete it, then run chancery login again", f)
	}
	before := l
	err = change(&l)
	if reflect.DeepEqual(l, before) {
		return err
	}
	// Older releases take any file with a single word for a bearer token. The indentation keeps
	// them from sending the refresh token to a node.
	content, encodeErr := json.MarshalIndent(l, "", "  ")
	if encodeErr != nil {
		return fmt.Errorf("encode the login: %w", encodeErr)
	}
	return errors.Join(osfile.AtomicWriter{Perm: 0o600, Sync: osfile.SyncIfSupported}.WriteFile(string(f), append(content, '\n')), err)
}

// lockRetry is short, because the lock is held for microseconds unless a refresh is under way.
const lockRetry = 10 * time.Millisecond

func (f File) lock(ctx context.Context) (io.Closer, error) {
	for {
		lock, err := osfile.Lock(string(f) + ".lock")
		if !errors.Is(err, osfile.ErrLocked) {
			return lock, err
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("another command is refreshing the login: %w", ctx.Err())
		case <-time.After(lockRetry):
		}
	}
}
