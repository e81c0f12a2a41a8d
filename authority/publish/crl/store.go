package crl

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/osfile"
)

// Published is a signed list on this node's disk. It is immutable. A newer one replaces it,
// but a reader that has it open can continue.
type Published struct {
	KID                    string
	Shard                  uint64 // 0 = the full list
	Number                 uint64
	ThisUpdate, NextUpdate time.Time
	TBSHash                [32]byte
	SHA256                 [32]byte // of the whole DER
	SizeBytes              int64
	ETag                   string // quoted

	path    string
	atIndex uint64 // see Store.RecordIndex
}

// Store keeps the newest list of each instance in a file, because a list with a million
// entries has 40 MB, and a node serves the lists of all instances. Any goroutine may use it.
type Store struct {
	dir   string
	write func(path string, b []byte) error

	// files is held while Put replaces a file and its description, so that Open gets a matching pair.
	// Get does not need it, and so never waits for the disk. Take it before mu.
	files sync.RWMutex
	mu    sync.RWMutex // protects lists
	lists map[listID]*Published
}

type listID struct {
	kid   string
	shard uint64
}

// file returns the name of a list's file. A kid is base64url, which is allowed in file names.
func (p listID) file() string {
	if p.shard == 0 {
		return p.kid + suffix
	}
	return p.kid + "." + strconv.FormatUint(p.shard, 10) + suffix
}

const suffix = ".crl"

// OpenStore reads which lists are in a directory, and creates the directory if necessary.
// write must replace a file completely or not at all, and return after it is durable. A file
// that is not a list is an error.
func OpenStore(dir string, write func(path string, b []byte) error) (*Store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("open the CRLs: %w", err)
	}
	s := &Store{dir: dir, write: write, lists: map[listID]*Published{}}
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("open the CRLs: %w", err)
	}
	for _, f := range files {
		name, ok := strings.CutSuffix(f.Name(), suffix)
		if !ok {
			continue // a file whose writing was interrupted
		}
		p := listID{kid: name}
		if kid, shard, ok := strings.Cut(name, "."); ok {
			if p.shard, err = strconv.ParseUint(shard, 10, 64); err != nil {
				return nil, fmt.Errorf("open the CRLs: %s is no name of a CRL: move it away", f.Name())
			}
			p.kid = kid
		}
		if err := s.load(p); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *Store) load(p listID) error {
	path := filepath.Join(s.dir, p.file())
	der, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("open the CRLs: %w", err)
	}
	f, err := Read(der)
	if err != nil {
		return fmt.Errorf("open the CRLs: %s: %w: remove it, the node gets it again", path, err)
	}
	s.lists[p] = published(p, f, path, der)
	return nil
}

func published(p listID, f *Facts, path string, der []byte) *Published {
	return &Published{KID: p.kid, Shard: p.shard, Number: f.Number, ThisUpdate: f.ThisUpdate, NextUpdate: f.NextUpdate, TBSHash: f.TBSHash,
		SHA256: sha256.Sum256(der), SizeBytes: int64(len(der)), ETag: ETag(f.TBSHash[:]), path: path}
}

// ETag returns the entity tag of the list with this hash.
func ETag(tbsHash []byte) string {
	return `"` + hex.EncodeToString(tbsHash[:min(16, len(tbsHash))]) + `"`
}

// Get describes the list of an instance; nil if this node has none.
func (s *Store) Get(kid string, shard uint64) *Published {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.lists[listID{kid, shard}]
}

// Open opens the list of an instance for reading; nil if this node has none. File and
// description belong together, even if the list is replaced at the same time.
func (s *Store) Open(kid string, shard uint64) (*Published, *os.File, error) {
	s.files.RLock()
	defer s.files.RUnlock()
	p := s.Get(kid, shard)
	if p == nil {
		return nil, nil, nil
	}
	f, err := os.Open(p.path)
	if err != nil {
		return nil, nil, fmt.Errorf("open a CRL: %w", err)
	}
	return p, f, nil
}

// CreateTemp creates a file without a name beside the lists. Closing it frees its space.
func (s *Store) CreateTemp() (*os.File, error) {
	f, err := os.CreateTemp(s.dir, "bundle"+osfile.TempInfix)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Put stores a verified list and replaces the older one.
func (s *Store) Put(kid string, shard uint64, f *Facts, der []byte) error {
	p := listID{kid, shard}
	if strings.ContainsAny(kid, "/.\\") || kid == "" {
		return fmt.Errorf("keep a CRL: %q is no kid", kid)
	}
	s.files.Lock()
	defer s.files.Unlock()
	if old := s.Get(kid, shard); old != nil && old.Number > f.Number {
		return nil
	}
	path := filepath.Join(s.dir, p.file())
	if err := s.write(path, der); err != nil {
		return fmt.Errorf("keep a CRL: %w", err)
	}
	stored := published(p, f, path, der)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lists[p] = stored
	return nil
}
