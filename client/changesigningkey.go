package client

import (
	"context"

	"golang.org/x/crypto/ssh"
)

// ChangeSigningKey returns the public key with which this client would sign a change, or an error if
// it has none. sshKeys lists the caller's registered SSH keys, which it looks for in ssh-agent, or the
// public key of its token.
func (c *Client) ChangeSigningKey(ctx context.Context, sshKeys []string) (ssh.PublicKey, error) {
	key, release, err := c.changeKeyOrFallback(ctx, sshKeys)
	if err != nil {
		return nil, err
	}
	defer release()
	return key.PublicKey(), nil
}

// changeKeyOrFallback is changeKey that finally tries Config.FallbackKey.
func (c *Client) changeKeyOrFallback(ctx context.Context, sshKeys []string) (key ssh.Signer, release func(), err error) {
	key, release, err = c.changeKey(ctx, sshKeys)
	if err != nil && c.cfg.SignAs == nil && c.cfg.FallbackKey != nil {
		if fallback, failed := c.cfg.FallbackKey(); fallback != nil || failed != nil {
			return fallback, func() {}, failed
		}
	}
	return key, release, err
}
