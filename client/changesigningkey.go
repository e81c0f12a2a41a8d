package client

import (
	"context"

	"golang.org/x/crypto/ssh"
)

// ChangeSigningKey returns the public key with which this client would sign a change, or an error if
// it has none. sshKeys lists the caller's registered SSH keys, which it looks for in ssh-agent.
func (c *Client) ChangeSigningKey(ctx context.Context, sshKeys []string) (ssh.PublicKey, error) {
	key, release, err := c.changeKey(ctx, sshKeys)
	if err != nil {
		return nil, err
	}
	defer release()
	return key.PublicKey(), nil
}
