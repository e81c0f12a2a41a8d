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

	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/transport/wire"
)

// A keySet has private keys by the SHA-256 hash of their SubjectPublicKeyInfo.
type keySet map[[sha256.Size]byte]crypto.Signer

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
		if spki, err := x509.MarshalPKIXPublicKey(file.Key.Public()); err == nil {
			keys[sha256.Sum256(spki)] = file.Key
		}
	}
	if len(keys) == 0 || len(keys) > wire.MaxSubjectKeys {
		return nil, fmt.Errorf("--probe-keys: %s has %d unencrypted private keys, but needs 1 to %d", dir, len(keys), wire.MaxSubjectKeys)
	}
	return keys, nil
}
