package probe

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/chancery-project/chancery/authority/hook"
)

// commandLogins returns the protocol in which the service's own client logs in with each certificate.
func (p *Prober) commandLogins(keys keySet) protocol {
	return func(ctx context.Context, it *item) (offer, error) {
		cert, err := keys.certificate(it)
		if err != nil {
			return nil, err
		}
		forged, err := selfSigned()
		if err != nil {
			return nil, err
		}
		switch v, err := p.runClient(ctx, forged); {
		case err != nil:
			return nil, err
		case v.isAcceptance():
			return nil, forgeryError("the command succeeds with a self-signed certificate: it must log in with cert.pem and key.pem in $CHANCERY_TEST")
		}
		return func(ctx context.Context) (verdict, error) { return p.runClient(ctx, cert) }, nil
	}
}

func (p *Prober) runClient(ctx context.Context, cert *tls.Certificate) (verdict, error) {
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	if err != nil {
		return verdict{}, err
	}
	var chain []byte
	for _, der := range cert.Certificate {
		chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	r, err := p.runWithFiles(ctx, map[string][]byte{"cert.pem": chain, "key.pem": pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})})
	if r.success {
		return verdict{accepted, r.text}, err
	}
	return verdict{failed, r.text}, err
}

// runningCommands limits the processes of an agent with many endpoints.
var runningCommands = make(chan struct{}, 16)

// runWithFiles passes files to the command in a private directory. It discards the output, which could
// contain a key.
func (p *Prober) runWithFiles(ctx context.Context, files map[string][]byte) (response, error) {
	select {
	case runningCommands <- struct{}{}:
		defer func() { <-runningCommands }()
	case <-ctx.Done():
		return response{}, ctx.Err()
	}
	dir, err := os.MkdirTemp("", "chancery-probe-")
	if err != nil {
		return response{}, err
	}
	defer os.RemoveAll(dir)
	for name, data := range files {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			return response{}, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	cmd := hook.Shell(ctx, p.config.Command)
	cmd.Env = append(os.Environ(), "CHANCERY_TEST="+dir)
	err = cmd.Run()
	exit, exited := errors.AsType[*exec.ExitError](err)
	switch {
	case ctx.Err() != nil:
		return response{}, fmt.Errorf("the command did not finish within %s", p.timeout)
	case err == nil:
		return response{text: "exit status 0", success: true}, nil
	case !exited || !isVerdict(exit.ExitCode()):
		return response{}, fmt.Errorf("the command could not run, or was killed: %w", err)
	}
	return response{text: exit.Error(), failure: true}, nil
}

// isVerdict excludes the exit codes with which timeout(1) and the shell report a timeout, a missing
// program or a signal.
func isVerdict(code int) bool { return code > 0 && (code < 124 || code > 128+64) }
