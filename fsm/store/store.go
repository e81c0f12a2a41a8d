package store

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/state"
)

// Files in the state directory.
const (
	fileName    = "state.db"
	newName     = "state.db.new"     // an unfinished restore
	damagedName = "state.db.damaged" // the last file that could not be read, for an investigation
)

// DefaultSyncEvery is how often the file is synced in the background.
const DefaultSyncEvery = 3 * time.Second

// DefaultMmapBytes is the size of the memory map. It uses address space and no memory. A
// larger map would have to wait for every reader, for instance a snapshot.
func DefaultMmapBytes() int {
	if strconv.IntSize == 64 {
		return 64 << 30
	}
	return 256 << 20
}

// Options configure Open.
type Options struct {
	Unclean   bool          // the machine has stopped while the file was open: delete it
	SyncEvery time.Duration // 0 = DefaultSyncEvery
	MmapBytes int           // 0 = DefaultMmapBytes
	Logger    *slog.Logger  // nil = slog.Default
	Fatal     func(error)   // called by the sync loop after a failed sync; required; must not call Close
	Archive   *archive.Dir  // nil = archive.Beside the state directory

	// ReleaseReserve frees reserved disk space. If it is set, a commit that finds the disk full
	// calls it and is retried once.
	ReleaseReserve func() error

	commitEvery time.Duration // tests only; 0 = commitEvery

	// crash is called by tests before each important step, to look at the directory as it
	// would be after a crash, to end the process, or to make the step fail.
	crash func(step string) error
}

// Store is an open state file. Methods may be called from any goroutine.
type Store struct {
	dir     string
	opts    Options
	current atomic.Pointer[published]
	watch   watch
	volume  volume

	dirty    atomic.Bool // there are commits that are not synced
	stopSync chan struct{}
	syncDone chan struct{}

	committing sync.Mutex // one transaction that writes, or replaces the file; taken before mu
	commitDue  *time.Timer
	stopCommit chan struct{}
	commitDone chan struct{}

	mu        sync.Mutex // of the writer: protects the fields below and every store to current
	machine   *state.Machine
	failed    error // set once; nothing is applied afterwards
	unwritten error // of the file, set once; it is not changed afterwards
	closed    bool
}

// published is what readers see. It is replaced as a whole.
type published struct {
	view  *state.View
	root  *state.Root
	gen   *generation
	above recent // rows that the file does not have, see layers
	below recent
}

// Open opens the state file in an existing directory and decodes the hot tables. After
// ErrDamaged, the caller moves the file away with SetAside and opens again.
func Open(dir string, o Options) (*Store, error) {
	if o.Fatal == nil {
		return nil, errors.New("open state file: no Fatal hook")
	}
	if o.SyncEvery == 0 {
		o.SyncEvery = DefaultSyncEvery
	}
	if o.MmapBytes == 0 {
		o.MmapBytes = DefaultMmapBytes()
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.Archive == nil {
		o.Archive = archive.Beside(dir)
	}
	if o.commitEvery == 0 {
		o.commitEvery = commitEvery
	}
	s := &Store{dir: dir, opts: o, stopSync: make(chan struct{}), syncDone: make(chan struct{}),
		commitDue: time.NewTimer(o.commitEvery), stopCommit: make(chan struct{}), commitDone: make(chan struct{})}
	if err := s.sweep(); err != nil {
		return nil, fmt.Errorf("open state file: %w", err)
	}
	db, err := openGuarded(s.path(fileName), o.MmapBytes)
	if err != nil {
		return nil, err
	}
	if s.machine, err = loadMachine(db); err != nil {
		_ = db.Close() // err matters more
		return nil, fmt.Errorf("open state file: %w", err)
	}
	s.publish(s.machine.Root(), newGeneration(1, db), nil, nil)
	go s.syncLoop()
	go s.commitLoop()
	return s, nil
}

// sweep removes the remains of a crash. After the machine has stopped, it also removes the
// state file, because some of its pages may be older than others.
func (s *Store) sweep() error {
	names := []string{newName}
	if s.opts.Unclean {
		names = append(names, fileName)
	}
	for _, name := range names {
		if err := os.Remove(s.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return osfile.SyncDir(s.dir)
}

// SetAside renames a damaged file, and replaces the one that was renamed before.
func SetAside(dir string) error {
	if err := os.Rename(filepath.Join(dir, fileName), filepath.Join(dir, damagedName)); err != nil {
		return fmt.Errorf("set state file aside: %w", err)
	}
	return osfile.SyncDir(dir)
}

func (s *Store) path(name string) string { return filepath.Join(s.dir, name) }

// publish must be called with mu held, or before the Store is shared.
func (s *Store) publish(root *state.Root, gen *generation, above, below recent) {
	s.current.Store(&published{view: state.NewView(root, s.read).WithArchive(s.opts.Archive), root: root, gen: gen, above: above, below: below})
	s.watch.publish(root.Meta.Index)
}

// View returns the newest published state. It never blocks. After Close it still has the hot
// rows.
func (s *Store) View() *state.View { return s.current.Load().view }

// Position returns the position of the newest published state.
func (s *Store) Position() state.Position { return s.current.Load().root.Meta.Position() }

// Digest returns the state digest and its position.
func (s *Store) Digest() (state.Position, [32]byte) {
	meta := &s.current.Load().root.Meta
	return meta.Position(), meta.Digest()
}

// Generation returns the number of the file. Each Restore that replaces the state raises it.
func (s *Store) Generation() uint64 { return s.current.Load().gen.number }

// Changed returns a channel that is closed after a state newer than index was published. It
// may be closed earlier if very many indexes are waited for, so look at the View again.
func (s *Store) Changed(index uint64) <-chan struct{} { return s.watch.changed(index) }

// read runs fn on the newest published rows. A View of an older position may use it: rows of the
// log never change, and a View reads only as far as its own log size.
func (s *Store) read(fn func(state.Reader) error) error {
	p, tx, err := s.begin()
	if err != nil {
		return err
	}
	defer p.gen.release()
	defer func() { _ = tx.Rollback() }() // fails only for a finished transaction
	return fn(&layers{file: newRows(tx), above: p.above, below: p.below})
}

// begin returns the newest published state and a transaction to which its recent rows belong.
// The transaction may already have those that were being written. If another state was published
// meanwhile, it could have more.
func (s *Store) begin() (*published, *bolt.Tx, error) {
	for {
		gen, err := s.acquire()
		if err != nil {
			return nil, nil, err
		}
		p := s.current.Load()
		tx, err := gen.db.Begin(false)
		if err != nil {
			gen.release()
			return nil, nil, fmt.Errorf("read state file: %w", err)
		}
		if p.gen == gen && s.current.Load() == p {
			return p, tx, nil
		}
		_ = tx.Rollback() // fails only for a finished transaction
		gen.release()
	}
}

// acquire adds a user to the newest generation. A generation ends only after its successor
// was published, so this loop ends.
func (s *Store) acquire() (*generation, error) {
	for {
		gen := s.current.Load().gen
		if gen.acquire() {
			return gen, nil
		}
		if s.current.Load().gen == gen {
			return nil, ErrClosed
		}
	}
}

// pinned is a committed transaction with the root that was published for it, and its file.
type pinned struct {
	gen  *generation
	tx   *bolt.Tx
	root *state.Root
}

// pin stops the writer while it commits what was applied and begins a transaction.
func (s *Store) pin() (*pinned, error) {
	s.committing.Lock()
	defer s.committing.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, ErrClosed
	}
	if err := s.commitAll(); err != nil {
		return nil, err
	}
	p := s.current.Load()
	if !p.gen.acquire() {
		return nil, ErrClosed
	}
	tx, err := p.gen.db.Begin(false)
	if err != nil {
		p.gen.release()
		return nil, fmt.Errorf("read state file: %w", err)
	}
	return &pinned{gen: p.gen, tx: tx, root: p.root}, nil
}

func (p *pinned) release() {
	_ = p.tx.Rollback() // fails only for a finished transaction
	p.gen.release()
}

// Close syncs the file, and closes it after the running reads. All snapshots must have been
// released.
func (s *Store) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	s.mu.Unlock()
	close(s.stopSync)
	close(s.stopCommit)
	<-s.syncDone
	<-s.commitDone
	gen := s.current.Load().gen
	err := s.commit()
	if err == nil {
		err = s.commit() // the first one may only have repeated a commit that found the disk full
	}
	s.keepFreelist(gen)
	err = errors.Join(err, s.Sync())
	gen.release()
	<-gen.gone
	if err == nil && gen.err != nil {
		err = fmt.Errorf("close state file: %w", gen.err)
	}
	return err
}

// keepFreelist stores which pages are free, so that the next start need not read the whole
// file. Nothing else writes any more.
func (s *Store) keepFreelist(gen *generation) {
	if s.unwritten != nil {
		return
	}
	gen.db.NoFreelistSync = false
	if err := gen.db.Update(func(*bolt.Tx) error { return nil }); err != nil {
		s.opts.Logger.Warn("the list of free pages was not written: the next start takes longer", "err", err)
		return
	}
	s.dirty.Store(true)
}
