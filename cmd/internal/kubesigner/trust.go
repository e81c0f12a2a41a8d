package kubesigner

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// algorithms are those that kube-apiserver accepts.
var algorithms = []jose.SignatureAlgorithm{jose.RS256, jose.ES256, jose.ES384, jose.ES512}

func isSupported[T ~string](alg T) bool {
	return slices.Contains(algorithms, jose.SignatureAlgorithm(alg))
}

const (
	// maxKIDSize is kube-apiserver's limit. One longer kid makes it ignore the whole set.
	maxKIDSize = 1024
	// placeholderKID is the kid of the only key in a set that would otherwise be empty.
	placeholderKID = "none"
)

type publicKey struct {
	kid  string
	spki []byte
	key  crypto.PublicKey
}

func (k publicKey) equal(other publicKey) bool {
	return k.kid == other.kid && bytes.Equal(k.spki, other.spki)
}

// A keySet is what FetchKeys returns. It is never empty, and never modified.
type keySet struct {
	keys      []publicKey
	changedAt time.Time // kube-apiserver treats a new time or order as a change
}

// trustedKeys follows the files of --trust.
type trustedKeys struct {
	log *slog.Logger
	// placeholder replaces an empty set, which kube-apiserver would ignore. Its private key was discarded.
	placeholder publicKey

	mu    sync.Mutex // held while the files are read, so that older content never replaces newer
	files []*trustedFile
	set   keySet // empty until the first reload
}

type trustedFile struct {
	name    string
	content []byte      // as last read, even if it is invalid
	keys    []publicKey // of the last valid content
	empty   bool        // at the last read
	failure string      // as last logged; "" if the file is valid
}

// loadTrustedKeys fails unless every file is valid. A JWKS without keys is valid, because the
// agent must be able to start after the last version has been revoked.
func loadTrustedKeys(names []string, log *slog.Logger) (*trustedKeys, error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate the placeholder key: %w", err)
	}
	placeholder, err := newPublicKey(placeholderKID, private.Public())
	if err != nil {
		return nil, err
	}
	t := &trustedKeys{log: log, placeholder: placeholder}
	for _, name := range names {
		content, err := readTrustedFile(name)
		if err != nil {
			return nil, err
		}
		keys, skipped, err := parseTrustedFile(name, content)
		if err != nil {
			return nil, err
		}
		if len(keys) == 0 && len(skipped) > 0 {
			return nil, fmt.Errorf("%s has no key that Kubernetes can use: %w", name, skipped[0])
		}
		t.logSkipped(name, skipped)
		t.files = append(t.files, &trustedFile{name: name, content: content, keys: keys})
	}
	return t, nil
}

// reload rereads the files and returns their keys. A file that has become invalid keeps its last keys,
// but a missing or empty one has none.
func (t *trustedKeys) reload() keySet {
	t.mu.Lock()
	defer t.mu.Unlock()
	changed := t.set.keys == nil
	for _, file := range t.files {
		if t.reloadFile(file) {
			changed = true
		}
	}
	if changed {
		t.merge()
	}
	return t.set
}

// reloadFile reports whether the file's keys may have changed.
func (t *trustedKeys) reloadFile(file *trustedFile) bool {
	content, err := readTrustedFile(file.name)
	wasEmpty := file.empty
	file.empty = err == nil && len(bytes.TrimSpace(content)) == 0
	if errors.Is(err, os.ErrNotExist) || (file.empty && wasEmpty) {
		return t.withdraw(file)
	}
	if file.empty {
		return false // another program may be rewriting it
	}
	if err != nil {
		file.content = nil
		t.logFailure(file, err)
		return false
	}
	if file.content != nil && bytes.Equal(content, file.content) {
		return false
	}
	file.content = content
	keys, skipped, err := parseTrustedFile(file.name, content)
	if err != nil {
		t.logFailure(file, err)
		return false
	}
	if file.failure != "" {
		t.log.Info("a trusted file is valid again", "file", file.name)
	}
	t.logSkipped(file.name, skipped)
	file.keys = keys
	file.failure = ""
	return true
}

// withdraw stops trusting the keys of a file that was deleted or emptied, and reports whether it had any.
func (t *trustedKeys) withdraw(file *trustedFile) bool {
	hadKeys := len(file.keys) > 0
	if hadKeys {
		t.log.Warn("a trusted file was deleted or emptied; its keys are no longer trusted", "file", file.name)
	}
	*file = trustedFile{name: file.name}
	return hadKeys
}

func (t *trustedKeys) logFailure(file *trustedFile, err error) {
	if err.Error() != file.failure {
		t.log.Error("cannot read a trusted file; its last keys stay trusted, even if they are revoked", "file", file.name, "err", err)
	}
	file.failure = err.Error()
}

func (t *trustedKeys) logSkipped(name string, skipped []error) {
	for _, err := range skipped {
		t.log.Warn("skipped a key that Kubernetes cannot use", "file", name, "err", err)
	}
}

// merge updates the set from the files' keys.
func (t *trustedKeys) merge() {
	var keys []publicKey
	firstFile := map[string]string{} // by SPKI
	for _, file := range t.files {
		for _, key := range file.keys {
			first, seen := firstFile[string(key.spki)]
			if !seen {
				firstFile[string(key.spki)] = file.name
			} else if first != file.name {
				t.log.Warn("two trusted files contain the same key; revoking it has no effect until it is gone from both",
					"kid", key.kid, "files", []string{first, file.name})
			}
			if !slices.ContainsFunc(keys, key.equal) {
				keys = append(keys, key)
			}
		}
	}
	count := len(keys)
	if count == 0 {
		keys = []publicKey{t.placeholder}
	}
	if slices.EqualFunc(keys, t.set.keys, publicKey.equal) {
		return
	}
	t.set = keySet{keys: keys, changedAt: time.Now()}
	if count == 0 {
		t.log.Warn("the trusted files contain no keys, so kube-apiserver rejects every service account token")
		return
	}
	t.log.Info("loaded the trusted keys", "count", count)
}

func readTrustedFile(name string) ([]byte, error) {
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s must be a regular file, because the agent rereads it", name)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, userinput.Unopened(name, err)
	}
	defer f.Close()
	return userinput.Read(name, f, userinput.MaxKeyFile)
}

// parseTrustedFile returns the keys that Kubernetes can use, and why it skipped the others. Such a
// key does not invalidate the file, or a rotation to another algorithm would hide later revocations.
func parseTrustedFile(name string, content []byte) (keys []publicKey, skipped []error, err error) {
	if userinput.HoldsPrivateKey(content) {
		return nil, nil, &userinput.Error{Name: name, Cause: "contains a private key",
			Remedy: "pass only the public key, which this command prints: openssl pkey -pubout -in " + shell.Quote(name)}
	}
	jwks, err := keyfile.PublicJWKS(name, content)
	if err != nil {
		return nil, nil, fmt.Errorf("--trust needs a JWKS or PEM public keys: %w", err)
	}
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal([]byte(jwks), &set); err != nil {
		return nil, nil, fmt.Errorf("read %s: %w", name, err)
	}
	for i, jwk := range set.Keys {
		key, err := parseJWK(jwk)
		if err != nil {
			skipped = append(skipped, fmt.Errorf("key %d: %w", i+1, err))
			continue
		}
		keys = append(keys, key)
	}
	return keys, skipped, nil
}

func parseJWK(text []byte) (publicKey, error) {
	var jwk jose.JSONWebKey
	err := jwk.UnmarshalJSON(text)
	if err != nil && !errors.Is(err, jose.ErrUnsupportedKeyType) {
		return publicKey{}, err
	}
	switch jwk.Key.(type) {
	case *rsa.PublicKey, *ecdsa.PublicKey:
	default:
		return publicKey{}, errors.New("it is neither an RSA nor an ECDSA key")
	}
	switch {
	case jwk.Algorithm != "" && !isSupported(jwk.Algorithm):
		return publicKey{}, fmt.Errorf("its algorithm is %q", jwk.Algorithm)
	case jwk.Use != "" && jwk.Use != "sig":
		return publicKey{}, fmt.Errorf("its use is %q", jwk.Use)
	case len(jwk.KeyID) > maxKIDSize:
		return publicKey{}, fmt.Errorf("its kid is longer than %d bytes", maxKIDSize)
	}
	return newPublicKey(jwk.KeyID, jwk.Key)
}

// newPublicKey derives a missing kid as kube-apiserver does for the keys in its own files.
func newPublicKey(kid string, key crypto.PublicKey) (publicKey, error) {
	spki, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		return publicKey{}, fmt.Errorf("encode a public key: %w", err)
	}
	// One key that kube-apiserver cannot parse makes it ignore the whole set.
	if key, err = x509.ParsePKIXPublicKey(spki); err != nil {
		return publicKey{}, fmt.Errorf("it is invalid: %w", err)
	}
	if kid == "" {
		sum := sha256.Sum256(spki)
		kid = base64.RawURLEncoding.EncodeToString(sum[:])
	}
	return publicKey{kid: kid, spki: spki, key: key}, nil
}
