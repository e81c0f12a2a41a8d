package identity

import (
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Files in an identity directory. All have the permissions 0600.
const (
	keyFile    = "node.key"
	leafFile   = "node.crt"
	caKeyFile  = "ca.key"
	caCertFile = "ca.crt"
	bundleFile = "bundle.pem"

	statusKeyFile  = "status.key"
	statusLeafFile = "status.crt"

	privateBlock = "PRIVATE KEY"
)

// Store is the identity directory of a node. It caches no file. Only one goroutine may write a
// file at a time.
type Store struct {
	dir  string
	keys *secretKeys // nil = secret files are plaintext
	late *lateKeys
}

// NewStore returns the store in dir (see disk.Dir.Identity).
func NewStore(dir string) Store { return Store{dir: dir, late: new(lateKeys)} }

func (s Store) path(name string) string { return filepath.Join(s.dir, name) }

// LoadOrCreateKey reads the identity key, or creates it if the file is missing. If the file
// is there and cannot be read, that is an error, because a new key would make this a new
// node.
func (s Store) LoadOrCreateKey() (*Key, error) {
	private, err := s.readPrivate(keyFile)
	if err == nil {
		return newKey(private)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("load identity key: %w", err)
	}
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	if err := s.writePrivate(keyFile, key.private); err != nil {
		return nil, fmt.Errorf("save identity key: %w", err)
	}
	return key, nil
}

// LoadKey reads the identity key. It returns fs.ErrNotExist if the node has none.
func (s Store) LoadKey() (*Key, error) {
	private, err := s.readPrivate(keyFile)
	if err != nil {
		return nil, fmt.Errorf("load identity key: %w", err)
	}
	return newKey(private)
}

// SaveLeaf replaces the node's certificate, after checking that it is for key.
func (s Store) SaveLeaf(key *Key, leaf *x509.Certificate) error {
	if SPKIHashOf(leaf) != string(key.id) {
		return fmt.Errorf("save node certificate: %w", ErrMismatch)
	}
	if err := disk.WriteFileAtomic(s.path(leafFile), encodeCertificates(leaf), disk.FileMode); err != nil {
		return fmt.Errorf("save node certificate: %w", err)
	}
	return nil
}

// LoadLeaf reads the node's certificate for crypto/tls, even if it has expired, because Raft
// still works with it. It returns fs.ErrNotExist if there is none.
func (s Store) LoadLeaf(key *Key) (*tls.Certificate, error) {
	leaf, err := readCertificate(s.path(leafFile))
	if err != nil {
		return nil, fmt.Errorf("load node certificate: %w", err)
	}
	return key.TLS(leaf)
}

// NodeID returns the ID of the node from its certificate, without reading a secret.
func (s Store) NodeID() (lifecycle.NodeID, error) {
	leaf, err := readCertificate(s.path(leafFile))
	if err != nil {
		return "", fmt.Errorf("load node certificate: %w", err)
	}
	return lifecycle.NodeID(SPKIHashOf(leaf)), nil
}

// TLS combines the key with a certificate for it.
func (k *Key) TLS(leaf *x509.Certificate) (*tls.Certificate, error) {
	if SPKIHashOf(leaf) != string(k.id) {
		return nil, fmt.Errorf("use node certificate: %w: delete it, the node asks for another", ErrMismatch)
	}
	return &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: k.private, Leaf: leaf}, nil
}

// CreateAuthority stores a new CA instance. It never overwrites one.
//
// It writes the certificate first. A crash in between leaves a certificate without a key:
// LoadAuthority then reports that there is no CA instance, and the next CreateAuthority
// replaces the certificate.
func (s Store) CreateAuthority(a *Authority) error {
	if _, err := os.Lstat(s.path(caKeyFile)); !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("save CA: %s: %w", s.path(caKeyFile), errors.Join(ErrExists, err))
	}
	if err := disk.WriteFileAtomic(s.path(caCertFile), encodeCertificates(a.cert), disk.FileMode); err != nil {
		return fmt.Errorf("save CA certificate: %w", err)
	}
	if err := s.writePrivate(caKeyFile, a.private); err != nil {
		return fmt.Errorf("save CA key: %w", err)
	}
	return nil
}

// LoadAuthority reads the CA instance. It returns fs.ErrNotExist if the node has none.
func (s Store) LoadAuthority(cluster string) (*Authority, error) {
	private, err := s.readPrivate(caKeyFile)
	if err != nil {
		return nil, fmt.Errorf("load CA key: %w", err)
	}
	cert, err := readCertificate(s.path(caCertFile))
	if err != nil {
		return nil, fmt.Errorf("load CA certificate: %w", err)
	}
	return newAuthority(cluster, cert.Raw, private)
}

// SaveBundle replaces the CA bundle.
func (s Store) SaveBundle(b *Bundle) error {
	if err := disk.WriteFileAtomic(s.path(bundleFile), b.PEM(), disk.FileMode); err != nil {
		return fmt.Errorf("save CA bundle: %w", err)
	}
	return nil
}

// LoadBundle reads the CA bundle. It returns fs.ErrNotExist if there is none.
func (s Store) LoadBundle() (*Bundle, error) {
	text, err := os.ReadFile(s.path(bundleFile))
	if err != nil {
		return nil, fmt.Errorf("load CA bundle: %w", err)
	}
	return ParseBundle(text)
}

func readCertificate(path string) (*x509.Certificate, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	certs, err := parseCertificates(path, text)
	if err != nil {
		return nil, err
	}
	if len(certs) != 1 {
		return nil, fmt.Errorf("read %s: %d certificates where one belongs", path, len(certs))
	}
	return certs[0], nil
}

// readPrivate reads a P-256 key in PKCS #8, and refuses a file that others can read. Its
// errors never quote the file.
func (s Store) readPrivate(name SecretFile) (*ecdsa.PrivateKey, error) {
	path := s.secretPath(name)
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.Mode().Perm()&0o077 != 0 {
		return nil, fmt.Errorf("read %s: %w (mode %04o): run chmod 600 on it, and rejoin with a new key if others could log in here", path, ErrPermissions, info.Mode().Perm())
	}
	text, err := s.ReadSecret(name)
	if err != nil {
		return nil, err
	}
	defer clear(text)
	parsed, err := userinput.PrivateKey(path, text)
	if err != nil {
		return nil, fmt.Errorf("%w. Restore it from a backup", err)
	}
	private, ok := parsed.(*ecdsa.PrivateKey)
	if !ok || private.Curve.Params().BitSize != 256 {
		return nil, fmt.Errorf("read %s: it is not an ECDSA P-256 key: restore it from a backup", path)
	}
	return private, nil
}

func (s Store) writePrivate(name SecretFile, private *ecdsa.PrivateKey) error {
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return fmt.Errorf("encode private key: %w", err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: privateBlock, Bytes: der})
	clear(der)
	defer clear(text)
	return s.WriteSecret(name, text)
}
