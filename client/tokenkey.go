package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// WithoutSigningKey creates a token that has no signing key, for a caller that could not store one.
func WithoutSigningKey() Option { return func(c *call) { c.header.Del(wire.HeaderNewKey) } }

// withNewKey generates the signing key for a new token. It adds its public half before the other options.
func withNewKey(opts []Option) (config.TokenKey, []Option, error) {
	key, err := config.NewTokenKey()
	if err != nil {
		return "", nil, err
	}
	offer := func(c *call) { c.header.Set(wire.HeaderNewKey, key.Public()) }
	return key, append([]Option{offer}, opts...), nil
}

// signingKey returns the key that came with the token, or "" if there is none. Like the token, it is read
// each time, so that both files can be replaced while the program runs.
func (t *token) signingKey(ctx context.Context) (config.TokenKey, error) {
	if t.source != nil {
		bearer, err := t.source(ctx)
		return bearer.SigningKey, err
	}
	if t.file == "" {
		return "", nil
	}
	name := t.file + config.TokenKeySuffix
	if _, err := os.Stat(name); errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	b, err := readFile(name, userinput.MaxKeyFile)
	if err != nil {
		return "", fmt.Errorf("read the token's signing key: %w", err)
	}
	text, err := userinput.Text(name, b)
	return config.TokenKey(text), err
}

// tokenSigner returns the token's signing key, if its public half is one of registered.
func (c *Client) tokenSigner(ctx context.Context, registered []string) (ssh.Signer, error) {
	key, err := c.token.signingKey(ctx)
	if err != nil {
		return nil, err
	}
	public := key.Public()
	for _, line := range registered {
		if public != "" && line == public {
			return key.Signer()
		}
	}
	if c.cfg.TokenFile == "" || c.cfg.TokenSource != nil {
		return nil, errors.New("the token's signing key is missing")
	}
	name := c.cfg.TokenFile + config.TokenKeySuffix
	if key == "" {
		return nil, fmt.Errorf("the token's signing key %s is missing", name)
	}
	return nil, fmt.Errorf("%s is not the signing key of this token", name)
}
