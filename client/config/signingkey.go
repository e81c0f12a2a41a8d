package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/chancery-project/chancery/transport/wire"
)

// SigningKeysFile is the name of the file of signing keys in Dir. It is separate from ContextsFile,
// because released programs reject unknown fields there.
const SigningKeysFile = "signing-keys.json"

// SigningKeys is the content of that file.
type SigningKeys struct {
	// ByCredential maps the absolute path of a token file or client certificate to that of the SSH
	// key that signs its principal's changes.
	ByCredential map[string]string `json:"by_credential"`
}

// LoadSigningKeys reads the signing keys. There are none if the file or the directory does not exist.
func LoadSigningKeys() (SigningKeys, error) {
	k := SigningKeys{ByCredential: map[string]string{}}
	dir, err := Dir()
	if err != nil {
		return k, nil //nolint:nilerr // no home directory means no keys
	}
	path := filepath.Join(dir, SigningKeysFile)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return k, nil
	}
	if err != nil {
		return k, fmt.Errorf("read the signing keys: %w", err)
	}
	defer f.Close()
	if err := wire.Decode(f, wire.MaxAdminBytes, &k); err != nil {
		return k, fmt.Errorf("read the signing keys: %w: delete %s, then run chancery login again", err, path)
	}
	if k.ByCredential == nil {
		k.ByCredential = map[string]string{}
	}
	return k, nil
}

// For returns the file of the signing key for a context's credential, or "".
func (k SigningKeys) For(c Context) string {
	path, err := filepath.Abs(cmp.Or(c.TokenFile, c.Cert))
	if err != nil {
		return ""
	}
	return k.ByCredential[path]
}
