package agent

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
)

// SSH is an ssh-agent with one key of its own and its certificate. Both are made anew when
// somebody asks and two thirds of the certificate's life are over: an agent that nobody uses
// asks for nothing.
type SSH struct {
	// Certify has a public key certified.
	Certify func(ctx context.Context, key ssh.PublicKey) (*ssh.Certificate, error)
	Log     *slog.Logger

	listener net.Listener

	mu          sync.Mutex // owns what follows
	now, before *identity  // before is still used by whoever was told of it
	tried       time.Time  // when a renewal failed last
}

// identity is a certificate and the key that it is for.
type identity struct {
	certificate *ssh.Certificate
	signer      ssh.Signer
}

const (
	certifyWithin = 10 * time.Second // ssh waits meanwhile
	tryEvery      = 30 * time.Second // so that it does not wait each time while no node answers
)

// Listen implements Surface.
func (a *SSH) Listen(ctx context.Context, dir string) ([]Variable, error) {
	if err := a.renew(ctx); err != nil {
		return nil, err
	}
	file := filepath.Join(dir, "ssh")
	var err error
	if a.listener, err = new(net.ListenConfig).Listen(ctx, "unix", file); err != nil {
		return nil, fmt.Errorf("open the socket for ssh: %w", err)
	}
	return []Variable{{"SSH_AUTH_SOCK", file}, {"SSH_AGENT_PID", strconv.Itoa(os.Getpid())}}, nil
}

// Serve implements Surface.
func (a *SSH) Serve(ctx context.Context) error {
	return accept(ctx, a.listener, func(c net.Conn) { _ = agent.ServeAgent(keys{a, ctx}, c) }) // how a client ends is its own affair
}

// renew makes a new key and has it certified.
func (a *SSH) renew(ctx context.Context) error {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return fmt.Errorf("make a key: %w", err)
	}
	key, err := ssh.NewPublicKey(public)
	if err != nil {
		return fmt.Errorf("make a key: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, certifyWithin)
	defer cancel()
	certificate, err := a.Certify(ctx, key)
	if err != nil {
		return err
	}
	plain, err := ssh.NewSignerFromKey(private)
	if err != nil {
		return fmt.Errorf("use the new key: %w", err)
	}
	signer, err := ssh.NewCertSigner(certificate, plain)
	if err != nil {
		return fmt.Errorf("use the certificate: %w", err)
	}
	a.now, a.before = &identity{certificate, signer}, a.now
	return nil
}

func (i *identity) ends() time.Time { return time.Unix(int64(i.certificate.ValidBefore), 0) }

// due reports whether two thirds of the certificate's life are over.
func (i *identity) due(now time.Time) bool {
	life := i.ends().Sub(time.Unix(int64(i.certificate.ValidAfter), 0))
	return i.ends().Sub(now) < life/3
}

// current is the identity to use. If it cannot be renewed, the old one serves until it ends.
func (a *SSH) current(ctx context.Context) *identity {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if a.now.due(now) && now.Sub(a.tried) >= tryEvery {
		if err := a.renew(ctx); err != nil {
			a.tried = now
			a.Log.Warn("renew the SSH certificate; it is tried again", "ends", a.now.ends(), "err", err)
		}
	}
	if !now.Before(a.now.ends()) {
		return nil
	}
	return a.now
}

// keys answers one client of the protocol.
type keys struct {
	a   *SSH
	ctx context.Context //nolint:containedctx // the protocol's interface has none
}

var errOwn = errors.New("this agent holds one key of its own, and no others")

func (k keys) List() ([]*agent.Key, error) {
	i := k.a.current(k.ctx)
	if i == nil {
		return nil, nil
	}
	return []*agent.Key{{Format: i.certificate.Type(), Blob: i.certificate.Marshal(), Comment: i.certificate.KeyId}}, nil
}

func (k keys) Sign(key ssh.PublicKey, data []byte) (*ssh.Signature, error) {
	return k.SignWithFlags(key, data, 0)
}

func (k keys) SignWithFlags(key ssh.PublicKey, data []byte, _ agent.SignatureFlags) (*ssh.Signature, error) {
	k.a.mu.Lock()
	known := []*identity{k.a.now, k.a.before}
	k.a.mu.Unlock()
	for _, i := range known {
		if i != nil && bytes.Equal(i.certificate.Marshal(), key.Marshal()) && time.Now().Before(i.ends()) {
			return i.signer.Sign(rand.Reader, data)
		}
	}
	return nil, k.refuse("sign", errors.New("the agent does not hold this key, or its certificate has ended"))
}

// refuse logs err, because the protocol does not tell the client why a request failed.
func (k keys) refuse(request string, err error) error {
	k.a.Log.Error("refused an SSH agent request", "request", request, "err", err)
	return err
}

func (keys) Extension(string, []byte) ([]byte, error) { return nil, agent.ErrExtensionUnsupported }
func (k keys) Add(agent.AddedKey) error               { return k.refuse("add", errOwn) }
func (k keys) Remove(ssh.PublicKey) error             { return k.refuse("remove", errOwn) }
func (k keys) RemoveAll() error                       { return k.refuse("remove all", errOwn) }
func (k keys) Lock([]byte) error                      { return k.refuse("lock", errOwn) }
func (k keys) Unlock([]byte) error                    { return k.refuse("unlock", errOwn) }
func (keys) Signers() ([]ssh.Signer, error)           { return nil, errOwn }
