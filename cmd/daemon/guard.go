package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cluster/guard"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Values of the setting guard, which says where the rollback guard is.
const (
	guardDefault = ""      // see defaultGuard
	guardOff     = "off"   // nowhere
	guardToken   = "token" // on the token
	guardFile    = "file:" // in the directory that follows, on another volume
)

// WithoutGuard makes the next start vote although the rollback guard does not agree.
func (c *Config) WithoutGuard() { c.withoutGuard = true }

func (c *Config) checkGuard() error {
	if word, is := userinput.Word(c.Guard, guardOff, guardToken); is {
		c.Guard = word
	}
	dir, isFile := strings.CutPrefix(c.Guard, guardFile)
	switch {
	case c.Guard == guardDefault, c.Guard == guardOff:
		return nil
	case c.Guard == guardToken && c.KeyStore.Driver == hsm.DriverPKCS11:
		return nil
	case c.Guard == guardToken:
		return fmt.Errorf("guard: the %s key store holds no rollback guard: name a directory on another volume, guard = \"file:DIR\"", c.KeyStore.Driver)
	case !isFile || !filepath.IsAbs(dir):
		return fmt.Errorf("guard: %q is neither %s nor %s nor %sDIR with an absolute path", c.Guard, guardOff, guardToken, guardFile)
	}
	if inside, err := filepath.Rel(c.DataDir, dir); err == nil && filepath.IsLocal(inside) {
		return fmt.Errorf("guard: %s is inside data_dir, and would be put back together with it: choose a directory on another volume", dir)
	}
	return nil
}

// ErrGuardUnwritable is returned by the first start with a guard directory that cannot be written.
var ErrGuardUnwritable = errors.New("cannot write the rollback guard")

// guardDirFile is in the data directory, and contains the last guard directory that was writable,
// or guardDirDefault.
const guardDirFile = "guard-dir"

// guardDirDefault is the content of guardDirFile on a node that does not set guard.
const guardDirDefault = "default"

// checkNewGuardDir fails if the guard's directory is new and cannot be written. The node would run,
// but would not vote after its next start. A directory that worked before may be mounted later.
func (c *Config) checkNewGuardDir() error {
	dir, isFile := strings.CutPrefix(c.Guard, guardFile)
	if known, err := os.ReadFile(filepath.Join(c.DataDir, guardDirFile)); !isFile || c.withoutGuard || err == nil && string(known) == dir {
		return nil
	}
	probe := filepath.Join(dir, c.NodeName+".probe")
	err := disk.WriteFileAtomic(probe, nil, disk.FileMode)
	if err == nil {
		return os.Remove(probe)
	}
	if pathErr, ok := errors.AsType[*os.PathError](err); ok {
		err = pathErr.Err // the path is that of a temporary file
	}
	return fmt.Errorf(`%w in %s: %w. Create the directory for the node's user. Under systemd, mount a volume at /var/lib/chancery-guard and use that, or add ReadWritePaths=%[2]s with: systemctl edit chancery`,
		ErrGuardUnwritable, dir, err)
}

// recordGuardDir notes where the guard is, once checkNewGuardDir has passed. It also lets a node
// that changes to or from the default keep its vote, although its guard is not in the new place yet.
func (d *Daemon) recordGuardDir(ctx context.Context) error {
	c, path := d.config, filepath.Join(d.files.dir.Root(), guardDirFile)
	dir, isFile := strings.CutPrefix(c.Guard, guardFile)
	if c.Guard == guardDefault {
		dir = guardDirDefault
	} else if !isFile || c.withoutGuard {
		return nil
	}
	previous, readErr := os.ReadFile(path)
	if readErr != nil && !notExist(readErr) {
		return readErr
	}
	if string(previous) == dir {
		return nil
	}
	defaultFile, hasDefaultFile := c.defaultGuard(nil).existingFile()
	var err error
	switch {
	case c.Guard == guardDefault && !hasDefaultFile && !c.guardOnToken():
		err = d.files.dir.ForgetGuard() // any earlier guard was in a place that is no longer configured
	case string(previous) == guardDirDefault && hasDefaultFile:
		err = copyGuard(ctx, defaultFile, guard.File{Dir: dir, Name: c.NodeName})
	}
	if err != nil {
		return err
	}
	return writeOwn(path, []byte(dir))
}

// copyGuard copies a guard to a new directory, unless that has one.
func copyGuard(ctx context.Context, from, to guard.File) error {
	if to.Exists() {
		return nil
	}
	record, err := from.Load(ctx)
	if err != nil {
		return err
	}
	return to.Save(ctx, record)
}

// startClusterWithGuard is startCluster, except that the only voter of a cluster waits until it
// can read its guard. Any other node starts without a vote instead.
func (d *Daemon) startClusterWithGuard(ctx context.Context) error {
	err := d.startCluster()
	if !errors.Is(err, cluster.ErrGuardUnread) {
		return err
	}
	err = d.config.awaitDependency(ctx, d.log, func() (string, error) {
		_, err := d.config.guardStore(d.store).Load(ctx)
		if errors.Is(err, hsm.ErrLocked) {
			return "", err
		} else if err != nil && !errors.Is(err, guard.ErrNone) {
			return fmt.Sprintf("waiting for the rollback guard: %v. If it is permanently lost, start once with: chancery server --without-guard", err), nil
		}
		return "", d.mux.Close() // startCluster creates another
	})
	if err != nil {
		return err
	}
	return d.startCluster()
}

func (c *Config) guardOnToken() bool {
	return c.KeyStore.Driver == hsm.DriverPKCS11 && (c.Guard == guardDefault || c.Guard == guardToken)
}

// guardStore returns the place of the rollback guard, nil if there is none.
func (c *Config) guardStore(ks hsm.KeyStore) guard.Store {
	if dir, is := strings.CutPrefix(c.Guard, guardFile); is {
		return guard.File{Dir: dir, Name: c.NodeName}
	}
	var token guard.Store
	if keeper, ok := ks.(hsm.NoteKeeper); ok && c.guardOnToken() {
		token = tokenGuard{keeper, c.Guard == guardToken}
	}
	if c.Guard == guardDefault {
		return c.defaultGuard(token)
	}
	return token
}

// GuardState says for `keystore check` where the rollback guard is, and what it knows.
type GuardState struct {
	Place   string `json:"place"`             // "token", a directory, or "" if there is none
	Written bool   `json:"written"`           // a guard is there
	Node    string `json:"node_id,omitempty"` // whose it is
	Epoch   uint64 `json:"epoch,omitempty"`
	Index   uint64 `json:"index,omitempty"` // entry that the log of that node must contain
	Why     string `json:"why,omitempty"`   // it cannot be used
}

// LookAtGuard reads the rollback guard. notes says whether the token can hold one.
func LookAtGuard(ctx context.Context, c Config, ks hsm.KeyStore, notes bool) (s GuardState) {
	store := c.guardStore(ks)
	switch dir, isFile := strings.CutPrefix(c.Guard, guardFile); {
	case isFile:
		s.Place = dir
	case c.Guard == guardOff:
		s.Why = "it is switched off: guard = \"off\""
		return s
	case c.Guard == guardDefault && (!c.guardOnToken() || !notes):
		s.Place = c.defaultGuard(nil).expectedDir()
	case store == nil || !notes:
		s.Why = "the key store cannot hold it: set guard = \"file:DIR\", with a directory on another volume than data_dir"
		return s
	default:
		s.Place = guardToken
	}
	b, err := store.Load(ctx)
	if errors.Is(err, guard.ErrNone) {
		return s
	}
	var record guard.Record
	if err == nil {
		record, err = guard.Decode(b)
	}
	if err != nil {
		s.Why = err.Error()
		return s
	}
	s.Written, s.Node, s.Epoch, s.Index = true, string(record.Node), record.Epoch, record.Index
	return s
}

// tokenGuard keeps the rollback guard on the token.
type tokenGuard struct {
	hsm.NoteKeeper
	demanded bool // by the configuration
}

// Load implements guard.Store.
func (g tokenGuard) Load(ctx context.Context) ([]byte, error) {
	note, err := g.Note(ctx)
	if errors.Is(err, hsm.ErrNotFound) {
		return nil, guard.ErrNone
	}
	return note, err
}

// Save implements guard.Store.
func (g tokenGuard) Save(ctx context.Context, record []byte) error {
	err := g.SetNote(ctx, record)
	if errors.Is(err, hsm.ErrNoNotes) && !g.demanded {
		return fmt.Errorf("%w: %w", guard.ErrUnsupported, err)
	}
	return err
}

// reportTrouble says whether this node votes, and what does not work here.
func (d *Daemon) reportTrouble(r *cluster.Report) {
	r.Probation, r.GuardTrouble = d.node.Probation(), d.node.GuardTrouble()
	r.Conflict, r.Rollback = d.node.Conflict(), d.node.Rollback()
	if s := d.backups.Load(); s != nil {
		r.BackupTrouble = s.Trouble()
		if written := s.Stats().Written; !written.IsZero() {
			r.BackupMS = written.UnixMilli()
		}
	}
	if d.releasing.Load() != nil { // set after service
		r.UnreachableIDPs = d.service.UnreachableIDPs()
	}
	r.FailingTasks = d.failingTasks()
	r.NoBackupDir = d.config.Backup.Dir == ""
	if err := d.journal.CheckStorage(); err != nil {
		r.AuditError = err.Error()
	}
	if s := d.auditMaintenance.Load(); s != nil {
		r.AuditDamage, r.AuditRetentionBlocked = s.Damage(), s.RetentionBlocked()
	}
	if s := d.archiver.Load(); s != nil {
		status := s.Status()
		r.ArchiveProblem, r.ArchiveOverdue = status.Problem, status.Overdue
	}
}
