// Package archive stores the immutable files that hold a node's copy of archived history. Package
// state decides what they contain, and has a hash of each.
//
// Threat model: a file may be missing, damaged or forged, on this node or on the node that sends
// it. Every read is verified against the state's hash, and a file gets its name only after it has
// been verified in full and synced.
//
// A Dir is safe for concurrent use.
package archive

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/state"
)

// DirName is the name of the archive directory within a data directory.
const DirName = "archive"

// cachedManifests bounds the cache to about 10 MB.
const cachedManifests = 64

// Dir is a directory of archive files. It is created with the first file.
type Dir struct {
	path string

	// Crash is osfile.AtomicWriter.Crash, for tests.
	Crash func(step string) error

	mu        sync.Mutex
	manifests map[string][]lifecycle.ArchiveBlock // by hash
	suspects  map[lifecycle.ArchiveID]bool        // files whose last read failed
}

// NewDir returns the archive directory at path.
func NewDir(path string) *Dir {
	return &Dir{path: path, manifests: map[string][]lifecycle.ArchiveBlock{}, suspects: map[lifecycle.ArchiveID]bool{}}
}

// Beside returns the archive directory that belongs to a state directory.
func Beside(stateDir string) *Dir {
	return NewDir(filepath.Join(filepath.Dir(filepath.Clean(stateDir)), DirName))
}

// Path returns the path of a sealed file.
func (d *Dir) Path(a *lifecycle.Archive) string { return filepath.Join(d.path, a.FileName()) }

// use calls fn with an open file. An error wraps state.ErrArchiveUnavailable.
func (d *Dir) use(a *lifecycle.Archive, fn func(file) error) error {
	f, err := os.Open(d.Path(a))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %s: %w", state.ErrArchiveUnavailable, a.FileName(), fs.ErrNotExist)
	}
	if err == nil {
		defer f.Close()
		err = withSize(f, fn)
	}
	if err != nil {
		return fmt.Errorf("%w: %s: %w", state.ErrArchiveUnavailable, a.FileName(), err)
	}
	return nil
}

func withSize(f *os.File, fn func(file) error) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return fn(file{f, info.Size()})
}

// Manifest implements state.ArchiveFiles.
func (d *Dir) Manifest(a *lifecycle.Archive) (manifest []lifecycle.ArchiveBlock, err error) {
	d.mu.Lock()
	manifest = d.manifests[string(a.Hash)]
	d.mu.Unlock()
	if manifest != nil {
		return manifest, nil
	}
	err = d.use(a, func(f file) (err error) {
		manifest, err = f.manifest(a.Hash)
		return err
	})
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil {
		d.suspects[a.ID] = true
		return nil, err
	}
	for hash := range d.manifests { // evict at random
		if len(d.manifests) < cachedManifests {
			break
		}
		delete(d.manifests, hash)
	}
	d.manifests[string(a.Hash)] = manifest
	return manifest, nil
}

// Block implements state.ArchiveFiles.
func (d *Dir) Block(a *lifecycle.Archive, n int) (block []byte, err error) {
	manifest, err := d.Manifest(a)
	if err != nil {
		return nil, err
	}
	err = d.use(a, func(f file) (err error) {
		block, err = f.block(manifest, n)
		return err
	})
	if err != nil {
		d.suspect(a)
	}
	return block, err
}

func (d *Dir) suspect(a *lifecycle.Archive) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.suspects[a.ID] = true
}

// TakeSuspects returns the files that a read has failed on since the last call.
func (d *Dir) TakeSuspects() map[lifecycle.ArchiveID]bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	suspects := d.suspects
	d.suspects = map[lifecycle.ArchiveID]bool{}
	return suspects
}

// Verify reads a whole file. The error wraps fs.ErrNotExist if the file is missing.
func (d *Dir) Verify(a *lifecycle.Archive) error {
	return d.use(a, func(f file) error { return f.verify(a.Hash) })
}

// Write creates a file from the result of state.View.StagedArchive.
func (d *Dir) Write(a *lifecycle.Archive, manifest []lifecycle.ArchiveBlock, blocks [][]byte) error {
	return d.Receive(a, func(w io.Writer) error { return encode(w, manifest, blocks) })
}

// Receive stores what fill writes if that is a valid copy of the file. It replaces an existing copy.
func (d *Dir) Receive(a *lifecycle.Archive, fill func(io.Writer) error) error {
	if err := d.Create(); err != nil {
		return err
	}
	w := osfile.AtomicWriter{Perm: 0o600, Crash: d.Crash, Check: func(f *os.File) error {
		return withSize(f, func(f file) error { return f.verify(a.Hash) })
	}}
	return w.Write(d.Path(a), func(f *os.File) error { return fill(f) })
}

// Create creates the directory if it does not exist.
func (d *Dir) Create() error {
	if err := os.Mkdir(d.path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("create the archive directory: %w", err)
	}
	return osfile.SyncDir(filepath.Dir(d.path))
}

// Sync makes the names of the files durable.
func (d *Dir) Sync() error { return osfile.SyncDir(d.path) }

// Copy verifies a file and writes it to w.
func (d *Dir) Copy(w io.Writer, a *lifecycle.Archive) error {
	var content []byte // read once, so that what is written is what was verified
	err := d.use(a, func(f file) error {
		if f.size > MaxFileBytes(a) {
			return ErrAltered
		}
		content = make([]byte, f.size)
		if _, err := f.r.ReadAt(content, 0); err != nil {
			return err
		}
		return file{bytes.NewReader(content), f.size}.verify(a.Hash)
	})
	if err != nil {
		d.suspect(a)
		return err
	}
	_, err = io.Copy(w, struct{ io.Reader }{bytes.NewReader(content)}) // in pieces, since w may throttle
	return err
}
