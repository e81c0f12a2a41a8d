package probe

import (
	"context"
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/transport/wire"
)

// A keySet has private keys by the SHA-256 hash of their SubjectPublicKeyInfo.
type keySet map[[sha256.Size]byte]crypto.Signer

func (s keySet) add(key crypto.Signer) {
	if spki, err := x509.MarshalPKIXPublicKey(key.Public()); err == nil {
		s[sha256.Sum256(spki)] = key
	}
}

func (s keySet) lacks(it *item) bool {
	return s[sha256.Sum256(it.cert.X509.RawSubjectPublicKeyInfo)] == nil
}

// keys returns the private keys with which the probe can log in. It reads them again each time.
func (p *Prober) keys(ctx context.Context) (keys keySet, err error) {
	keys = keySet{}
	if p.config.KeyDir != "" {
		if keys, err = readKeys(ctx, p.config.KeyDir); err != nil {
			return nil, err
		}
	}
	if p.config.Key == nil || !p.CanLogIn() {
		return keys, nil
	}
	switch key, err := p.config.Key(); {
	case err != nil:
		return nil, err
	case key != nil && len(keys) == wire.MaxSubjectKeys:
		return nil, fmt.Errorf("--probe-keys: with a probe key, %s can have at most %d private keys", p.config.KeyDir, wire.MaxSubjectKeys-1)
	case key != nil:
		keys.add(key)
	}
	return keys, nil
}

// chooseLoginProtocol returns the protocol that presents X.509 certificates with their private keys.
func (r *round) chooseLoginProtocol(ctx context.Context) (protocol, error) {
	keys, err := r.keys(ctx)
	if err != nil {
		return nil, err
	}
	if len(keys) == 0 {
		return nil, errors.New("this probe must log in, but has no key: register the consumer with --probe-as and enrol it with --probe-key, or use --probe tls://HOST:PORT")
	}
	roots := serverRoots(r.controls)
	if r.config.KeyDir == "" { // the other certificates are for the agent's tls endpoints
		r.samples = slices.DeleteFunc(r.samples, keys.lacks)
		r.controls = slices.DeleteFunc(r.controls, keys.lacks)
	}
	r.logsIn, r.otherControls = true, nil
	if r.url == nil {
		return r.commandLogins(keys), nil
	}
	r.sessionLogin = r.sessionLogins(roots, keys)
	return r.logins(roots, keys), nil
}

// certificate returns an item's chain with its private key.
func (s keySet) certificate(it *item) (*tls.Certificate, error) {
	key, ok := s[sha256.Sum256(it.cert.X509.RawSubjectPublicKeyInfo)]
	if !ok {
		return nil, fmt.Errorf("--probe-keys lacks the key of %s", it)
	}
	return &tls.Certificate{Certificate: it.tlsChain(), PrivateKey: key}, nil
}

// readKeys reads the unencrypted private keys in dir, and skips other files, such as certificates.
func readKeys(ctx context.Context, dir string) (keySet, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("--probe-keys: %w", err)
	}
	keys := keySet{}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() > keyfile.MaxSize {
			continue
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return nil, fmt.Errorf("--probe-keys: %w", err)
		}
		file, err := keyfile.Parse(ctx, path, data, func() (string, error) { return "", errors.ErrUnsupported })
		if err != nil {
			continue
		}
		keys.add(file.Key)
	}
	if len(keys) == 0 || len(keys) > wire.MaxSubjectKeys {
		return nil, fmt.Errorf("--probe-keys: %s has %d unencrypted private keys, but needs 1 to %d", dir, len(keys), wire.MaxSubjectKeys)
	}
	return keys, nil
}
