package sshsign

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
)

// Errors of FromAgent that the user can fix.
var (
	ErrNoAgent    = errors.New("no SSH agent is available: SSH_AUTH_SOCK is not set")
	ErrNotInAgent = errors.New("the SSH agent does not hold")
)

// Key is an SSH key from a file or from ssh-agent.
type Key struct {
	ssh.Signer
	agent net.Conn // nil for a key from a file
}

// Close closes the connection to the agent, if there is one.
func (k *Key) Close() {
	if k.agent != nil {
		_ = k.agent.Close()
	}
}

// FromAgent returns the first of the given keys that ssh-agent holds.
func FromAgent(ctx context.Context, publics ...ssh.PublicKey) (*Key, error) {
	socket := os.Getenv("SSH_AUTH_SOCK")
	if socket == "" {
		return nil, ErrNoAgent
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", socket)
	if err != nil {
		return nil, fmt.Errorf("reach the SSH agent: %w", err)
	}
	signers, err := agent.NewClient(conn).Signers()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("list the SSH agent's keys: %w", err), conn.Close())
	}
	var wanted []string
	for _, public := range publics {
		for _, s := range signers {
			if bytes.Equal(s.PublicKey().Marshal(), public.Marshal()) {
				return &Key{s, conn}, nil
			}
		}
		wanted = append(wanted, ssh.FingerprintSHA256(public))
	}
	_ = conn.Close()
	return nil, fmt.Errorf("%w %s: ssh-add it", ErrNotInAgent, strings.Join(wanted, " or "))
}
