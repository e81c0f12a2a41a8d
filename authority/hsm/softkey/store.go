// Package softkey is the software key store, for development and small installations. It has
// one encrypted file for each key pair.
//
// Threat model: a stolen data directory or backup reveals no key, because the encryption key
// comes from a file outside of it. Anybody who controls the process, or is root on the
// machine, has the keys; only an HSM prevents that, and Attributes.Extractable says so. This
// package does not notice a deleted file. The reconciler does, because it knows which key
// pairs must exist.
//
// Concurrency: mu protects the files and the decrypted key pairs. Generate and Destroy hold
// it exclusively, Sign only during the look-up. slots limits the signatures that are computed
// at the same time.
package softkey

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	pqx509 "filippo.io/mldsa/x509"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/osfile"
)

func init() {
	hsm.Register(hsm.DriverSoft, func(ctx context.Context, cfg hsm.Config, log *slog.Logger) (hsm.KeyStore, error) {
		return Open(ctx, cfg, log)
	})
}

// Store is an open software key store.
type Store struct {
	dir       string
	clusterID string
	lock      io.Closer

	// transport serializes changes to transport keys. It is taken before files.
	transport sync.Mutex

	// files is held shared while key pairs are written, and alone by whoever lists or destroys
	// some or closes the store. It is taken before mu, which nobody holds during a sync: the
	// node signs meanwhile.
	files      sync.RWMutex
	mu         sync.RWMutex // protects ring, newFileKey, pairs, making and closed
	ring       *keyring
	newFileKey encryptionKey // for new files
	pairs      map[hsm.ObjectID]*pair
	making     map[hsm.ObjectID]bool // being written
	closed     bool

	health  atomic.Pointer[hsm.Health]
	slots   chan struct{} // one token for each running signature
	pending atomic.Int64  // running and waiting signatures
	bound   int64         // limit of pending
}

var (
	_ hsm.KeyStore = (*Store)(nil)
	_ hsm.Prober   = (*Store)(nil)
)

// warning is logged whenever the store is opened, so that nobody uses it in production by
// accident.
const warning = "software key store: for development and small installations. " +
	"Its keys are encrypted on disk but live in this process's memory; whoever controls the process or root has them. " +
	"Use driver pkcs11 with an HSM to keep them out of reach"

// Open opens or creates the store in cfg.Dir, and checks that the configured secret opens the
// files. If only some files are damaged, the store opens, and Health and every use of those
// keys report the damage.
func Open(ctx context.Context, cfg hsm.Config, log *slog.Logger) (*Store, error) {
	cfg = cfg.WithDefaults()
	if cfg.Dir == "" || cfg.ClusterID == "" {
		return nil, errors.New("open software key store: directory and cluster id must be set")
	}
	if len(cfg.ClusterID) > 1<<16-1 {
		return nil, errors.New("open software key store: cluster id is too long")
	}
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("open software key store: %w", err)
	}
	ring, err := openKeyring(cfg)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("open software key store: %w", err)
	}
	// Without the lock, two processes could find an id free, and one would overwrite the key of the
	// other.
	lock, err := osfile.Lock(filepath.Join(cfg.Dir, lockName))
	if err != nil {
		return nil, fmt.Errorf("lock the software key store %s: %w", cfg.Dir, err)
	}
	s := &Store{
		dir: cfg.Dir, clusterID: cfg.ClusterID, lock: lock, ring: ring,
		pairs: make(map[hsm.ObjectID]*pair), making: make(map[hsm.ObjectID]bool),
		slots: make(chan struct{}, cfg.Concurrency),
		bound: int64(cfg.Concurrency + cfg.QueueMax),
	}
	if err := s.load(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	log.Warn(warning, "node", cfg.NodeName, "dir", cfg.Dir)
	return s, nil
}

// load opens each file once. If no file opens, the secret is wrong. If only some do not open,
// they are damaged.
func (s *Store) load() error {
	ids, err := s.listIDs()
	if err != nil {
		return err
	}
	broken := s.openAll(ids)
	for first := broken; len(broken) > 0 && len(broken) == len(ids); broken = s.openAll(ids) {
		if !s.ring.next() {
			return fmt.Errorf("open software key store: none of %d keys opens; check key_file or passphrase_file and the cluster id: %w", len(ids), first[0])
		}
	}
	s.setHealth(errors.Join(broken...))
	if s.newFileKey.kdf.kind != 0 {
		return nil
	}
	if s.ring.clean != nil {
		s.ring.use(s.ring.clean) // there are no keys yet
	}
	s.newFileKey, err = s.ring.derive(newDerivation(s.ring.kind))
	return err
}

func (s *Store) openAll(ids []hsm.ObjectID) (broken []error) {
	for _, id := range ids {
		if _, err := s.open(id); err != nil {
			broken = append(broken, err)
		}
	}
	return broken
}

func (s *Store) setHealth(err error) {
	h := hsm.Health{OK: err == nil, Token: s.dir}
	if err != nil {
		h.Why = err.Error() + ". Restore the files from a backup, or report the instances as lost"
	}
	s.health.Store(&h)
}

// open reads, decrypts and caches one key pair. The caller holds mu.
func (s *Store) open(id hsm.ObjectID) (*pair, error) {
	file, err := readFile(s.path(id))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("key %s: %w", id, hsm.ErrNotFound)
	case errors.Is(err, hsm.ErrCorrupt):
		return nil, fmt.Errorf("key %s: %w", id, err)
	case err != nil:
		return nil, fmt.Errorf("key %s: read file: %w: %w", id, hsm.ErrUnavailable, err)
	}
	p, key, err := s.decryptPair(id, file)
	if err != nil {
		return nil, fmt.Errorf("key file %s: %w", s.path(id), err)
	}
	if s.newFileKey.kdf.kind == 0 {
		s.newFileKey = key // the whole store uses one salt, so that Argon2id runs once
	}
	s.pairs[id] = p
	return p, nil
}

func (s *Store) decryptPair(id hsm.ObjectID, file []byte) (*pair, encryptionKey, error) {
	h, _, err := parseHeader(file)
	if err != nil {
		return nil, encryptionKey{}, err
	}
	key, err := s.ring.derive(h.kdf)
	if err != nil {
		return nil, encryptionKey{}, err
	}
	rec, err := decrypt(key, s.clusterID, id, file)
	if err != nil {
		return nil, encryptionKey{}, err
	}
	defer clear(rec.pkcs8)
	p, err := openPair(id, rec)
	return p, key, err
}

// Driver implements hsm.KeyStore.
func (s *Store) Driver() string { return hsm.DriverSoft }

// Health implements hsm.KeyStore.
func (s *Store) Health() hsm.Health { return *s.health.Load() }

// Check implements hsm.KeyStore. It supports all algorithms of package lifecycle.
func (s *Store) Check(alg lifecycle.Algorithm, bits int) error {
	if err := lifecycle.CheckAlgorithm(alg, bits); err != nil {
		return fmt.Errorf("%w: %w", hsm.ErrUnsupported, err)
	}
	return nil
}

// Generate implements hsm.KeyStore.
func (s *Store) Generate(ctx context.Context, spec hsm.Spec) (hsm.Object, error) {
	if err := s.Check(spec.Alg, spec.Bits); err != nil {
		return hsm.Object{}, fmt.Errorf("generate key %s: %w", spec.ID, err)
	}
	// Without the lock, because an RSA key takes up to a second.
	private, err := hsm.GenerateInMemory(spec.Alg, spec.Bits)
	if err != nil {
		return hsm.Object{}, fmt.Errorf("generate key %s: %w", spec.ID, err)
	}
	p, err := newPair(spec.ID, spec.Label, spec.Alg, private)
	if err != nil {
		return hsm.Object{}, fmt.Errorf("generate key %s: %w", spec.ID, err)
	}
	s.files.RLock()
	defer s.files.RUnlock()
	key, err := s.reserve(ctx, spec.ID)
	if err == nil {
		err = s.store(key, p)
	}
	if err != nil {
		return hsm.Object{}, fmt.Errorf("generate key %s: %w", spec.ID, err)
	}
	return copyObject(p.object), nil
}

// reserve makes sure that an id is free, and returns the key for its file.
func (s *Store) reserve(ctx context.Context, id hsm.ObjectID) (encryptionKey, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.usable(ctx); err != nil {
		return encryptionKey{}, err
	}
	// Look at the file and not at the cache, because a damaged file also uses the id.
	_, err := os.Lstat(s.path(id))
	switch {
	case err == nil || s.making[id]:
		return encryptionKey{}, hsm.ErrExists
	case !errors.Is(err, fs.ErrNotExist):
		return encryptionKey{}, fmt.Errorf("%w: %w", hsm.ErrUnavailable, err)
	}
	s.making[id] = true
	return s.newFileKey, nil
}

// store encrypts and writes a key pair whose id is reserved, and reads it back.
func (s *Store) store(key encryptionKey, p *pair) error {
	err := s.write(key, p)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.making, p.object.ID)
	if err == nil {
		_, err = s.open(p.object.ID)
	}
	return err
}

func (s *Store) write(key encryptionKey, p *pair) error {
	pkcs8, err := pqx509.MarshalPKCS8PrivateKey(p.private)
	if err != nil {
		return fmt.Errorf("encode private key: %w", err)
	}
	defer clear(pkcs8)
	file, err := encrypt(key, s.clusterID, p.object.ID, record{alg: p.alg, label: p.object.Label, pkcs8: pkcs8})
	if err != nil {
		return err
	}
	return s.writeFile(p.object.ID, file)
}

// usable returns an error if the store is closed or the caller's deadline has passed. The
// caller holds mu.
func (s *Store) usable(ctx context.Context) error {
	if s.closed {
		return hsm.ErrClosed
	}
	return ctx.Err()
}

// Find implements hsm.KeyStore. It reads the file and not the cache.
func (s *Store) Find(ctx context.Context, id hsm.ObjectID) (hsm.Object, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.usable(ctx); err != nil {
		return hsm.Object{}, fmt.Errorf("find key %s: %w", id, err)
	}
	p, err := s.open(id)
	if err != nil {
		delete(s.pairs, id)
		return hsm.Object{}, fmt.Errorf("find: %w", err)
	}
	return copyObject(p.object), nil
}

// Inventory implements hsm.KeyStore. A damaged file is listed with its id and without an
// SPKI.
func (s *Store) Inventory(ctx context.Context) ([]hsm.Object, error) {
	s.files.Lock()
	defer s.files.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.usable(ctx); err != nil {
		return nil, fmt.Errorf("list keys: %w", err)
	}
	ids, err := s.listIDs()
	if err != nil {
		return nil, err
	}
	objects := make([]hsm.Object, 0, len(ids))
	var broken []error
	for _, id := range ids {
		p, err := s.open(id)
		if err != nil {
			delete(s.pairs, id)
			broken = append(broken, err)
			objects = append(objects, hsm.Object{ID: id})
			continue
		}
		if !isTransportKey(p.object) {
			objects = append(objects, copyObject(p.object))
		}
	}
	s.setHealth(errors.Join(broken...))
	return objects, nil
}

// Destroy implements hsm.KeyStore. It removes the file. On flash or journalling file systems,
// the encrypted bytes may remain in unused blocks, where they are useless without the
// encryption key.
func (s *Store) Destroy(ctx context.Context, id hsm.ObjectID, spki []byte) error {
	s.files.Lock()
	defer s.files.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.usable(ctx); err != nil {
		return fmt.Errorf("destroy key %s: %w", id, err)
	}
	p, err := s.open(id)
	if err != nil {
		return fmt.Errorf("destroy: %w", err)
	}
	if !bytes.Equal(p.object.SPKI, spki) {
		return fmt.Errorf("destroy key %s: %w", id, hsm.ErrMismatch)
	}
	if err := s.removeFile(id); err != nil {
		return fmt.Errorf("destroy key %s: %w", id, err)
	}
	delete(s.pairs, id)
	return nil
}

// Close implements hsm.KeyStore.
func (s *Store) Close() error {
	s.files.Lock()
	defer s.files.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	s.ring.forget()
	clear(s.pairs)
	s.newFileKey = encryptionKey{}
	s.health.Store(&hsm.Health{Why: hsm.ErrClosed.Error(), Token: s.dir})
	if err := s.lock.Close(); err != nil {
		return fmt.Errorf("unlock software key store: %w", err)
	}
	return nil
}

// copyObject copies the SPKI, so that callers cannot change the cached one.
func copyObject(o hsm.Object) hsm.Object {
	o.SPKI = bytes.Clone(o.SPKI)
	return o
}
