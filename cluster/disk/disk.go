// Package disk manages a node's data directory: who may open it, which layout it has, whether
// its content can be trusted after the last stop, and how files in it are replaced.
//
// Only one process can open a directory. It holds an exclusive flock, which ends with the
// process, so an old pid never prevents a start. All permissions are 0700 or 0600, because
// the directory holds the identity key. A *Dir may be used from any goroutine. Call Close
// after the stores in it are closed.
package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/shell"
)

// Permissions of everything below a data directory.
const (
	DirMode  fs.FileMode = 0o700
	FileMode fs.FileMode = 0o600
)

// Errors of this package. Open and its callers add the directory and what to do.
var (
	// ErrLocked is returned when another process holds the directory.
	ErrLocked = errors.New("data directory is in use")
	// ErrNewerLayout is returned when a newer binary wrote the directory.
	ErrNewerLayout = errors.New("data directory has a newer layout")
	// ErrForeign is returned when a directory holds files but no layout file.
	ErrForeign = errors.New("not a chancery data directory")
	// ErrPermissions is returned when others may read or write the directory.
	ErrPermissions = errors.New("data directory is open to others")
	// ErrDamaged is returned when a file of this package has content that the package never
	// writes.
	ErrDamaged = errors.New("data directory is damaged")
	// ErrNoSpace is returned by CheckSpace.
	ErrNoSpace = errors.New("too little free disk space")
)

// Options of Open. The zero value is right for a server.
type Options struct {
	// BootID returns the kernel's boot id; nil asks the kernel.
	BootID func() (string, error)

	// crash is for tests. It is called with the name of each durable step before that step.
	// If it returns an error, the code stops there and cleans nothing up, as in a power cut.
	crash func(step string) error
}

// Dir is an open, locked data directory.
type Dir struct {
	root string
	opts Options
	lock io.Closer

	mu          sync.Mutex // guards the fields below
	marker      marker
	incarnation string
	closed      bool
}

// subdirectories are created by Open. Each method below names one of them or a file in it.
var subdirectories = []string{"raft", "raft/snapshots", "state", "identity", "audit", "keys"}

// Open locks the directory and marks it as open. It creates a missing directory, and checks
// the layout and permissions of an existing one. If it returns an error, it has changed
// nothing.
func Open(root string, opts Options) (*Dir, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, fmt.Errorf("resolve data directory: %w", err)
	}
	if opts.BootID == nil {
		opts.BootID = kernelBootID
	}
	boot, err := opts.BootID()
	if err != nil {
		return nil, fmt.Errorf("read kernel boot id: %w", err)
	}
	if err := os.MkdirAll(root, DirMode); err != nil {
		return nil, fmt.Errorf("create data directory: %w", err)
	}
	d := &Dir{root: root, opts: opts}
	fresh, err := d.inspect()
	if err != nil {
		return nil, err
	}
	if d.lock, err = acquire(d.path("lock"), root); err != nil {
		return nil, err
	}
	if err := errors.Join(DropUnfinished(d.Snapshots(), ""), d.ReleaseReserveIfFull(), d.prepare(fresh, boot)); err != nil {
		_ = d.lock.Close() // closing only releases the lock: err is the error to report
		return nil, err
	}
	return d, nil
}

// inspect refuses directories of other programs and directories that others can open. It
// corrects the permissions of an empty directory. It refuses one with content, because
// somebody may have read the identity key already.
func (d *Dir) inspect() (fresh bool, err error) {
	info, err := os.Stat(d.root)
	if err != nil {
		return false, fmt.Errorf("look at data directory: %w", err)
	}
	entries, err := os.ReadDir(d.root)
	if err != nil {
		return false, fmt.Errorf("list data directory: %w", err)
	}
	fresh = true
	for _, e := range entries {
		// A crash during the first Open leaves the lock file or a temporary file.
		if e.Name() != "lock" && !osfile.IsTemp(e.Name()) {
			fresh = false
		}
	}
	// This comes before the lock file, so that nothing is written to another program's
	// directory.
	if _, err := os.Stat(d.path("layout")); !fresh && errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("open %s: %w: it has files but no layout file; choose an empty directory or the right one", d.root, ErrForeign)
	}
	if info.Mode().Perm()&0o077 != 0 {
		if !fresh {
			return false, fmt.Errorf("open %s: %w (mode %04o): run chmod -R go= %s, and replace the node's identity if others could log in here",
				d.root, ErrPermissions, info.Mode().Perm(), shell.Quote(d.root))
		}
		if err := os.Chmod(d.root, DirMode); err != nil {
			return false, fmt.Errorf("restrict data directory: %w", err)
		}
	}
	return fresh, nil
}

// prepare creates what is missing. The caller holds the lock. After a crash at any step, the
// next Open completes the directory.
func (d *Dir) prepare(fresh bool, boot string) error {
	if err := d.checkLayout(fresh); err != nil {
		return err
	}
	// The layout file is durable now: the directory is ours.
	if err := d.sweep(); err != nil {
		return err
	}
	if err := d.loadIncarnation(); err != nil {
		return err
	}
	if err := d.finishAside(); err != nil {
		return err
	}
	for _, sub := range subdirectories {
		if err := os.MkdirAll(d.path(sub), DirMode); err != nil {
			return fmt.Errorf("create %s: %w", sub, err)
		}
	}
	if err := osfile.SyncDir(d.root); err != nil {
		return err
	}
	return d.enter(boot, fresh)
}

// sweep removes temporary files of writes that a crash interrupted.
func (d *Dir) sweep() error {
	return filepath.WalkDir(d.root, func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return fmt.Errorf("sweep data directory: %w", err)
		case e.IsDir() && path != d.root && filepath.Dir(path) == d.root && strings.HasPrefix(e.Name(), asidePrefix):
			return fs.SkipDir // files that were set aside are evidence: do not change them
		case !e.IsDir() && osfile.IsTemp(e.Name()):
			if err := os.Remove(path); err != nil {
				return fmt.Errorf("remove unfinished file: %w", err)
			}
		}
		return nil
	})
}

// Close records a clean stop and releases the directory. Sync and close all stores in it
// first: after a clean stop, the next start trusts the state file.
func (d *Dir) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil
	}
	d.closed = true
	m := d.marker
	m.Open = false
	err := d.writeMarker(m)
	return errors.Join(err, d.lock.Close())
}

// Abandon releases the directory without recording a clean stop, for a stop after an error.
func (d *Dir) Abandon() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil
	}
	d.closed = true
	return d.lock.Close()
}

func (d *Dir) path(elem ...string) string {
	return filepath.Join(append([]string{d.root}, elem...)...)
}

// Root returns the directory's absolute path.
func (d *Dir) Root() string { return d.root }

// RaftLog returns the path of the file with the Raft log and Raft's stable store.
func (d *Dir) RaftLog() string { return d.path("raft", "log.db") }

// Snapshots returns the directory of the Raft snapshots.
func (d *Dir) Snapshots() string { return d.path("raft", "snapshots") }

// State returns the directory of the state file.
func (d *Dir) State() string { return d.path("state") }

// Identity returns the directory of the identity key, the certificates and the CA instance.
func (d *Dir) Identity() string { return d.path("identity") }

// Audit returns the directory of the audit records.
func (d *Dir) Audit() string { return d.path("audit") }

// Keys returns the directory of the software key store, whose files are encrypted.
func (d *Dir) Keys() string { return d.path("keys") }

// AdminSocket returns the path of the socket on which `chancery seal --local` and `node
// rebuild` reach the process.
func (d *Dir) AdminSocket() string { return AdminSocket(d.root) }

// AdminSocket returns the same path for the data directory root, without opening it.
func AdminSocket(root string) string { return filepath.Join(root, "admin.sock") }
