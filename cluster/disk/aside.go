package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/chancery-project/chancery/fsm/osfile"
)

const asidePrefix = "aside-"

// SetAside starts the directory over as a new incarnation. It moves Raft's files and the
// state file to aside-<old incarnation>, where they stay as evidence, and keeps the identity,
// the audit records and the encrypted keys. The stores in the directory must be closed.
// SetAside returns the path of what it moved.
//
// It records its intent first. If the process crashes in between, the next start finishes the
// move before anything reads the log.
func (d *Dir) SetAside() (string, error) {
	old := d.Incarnation()
	if err := d.intend(old); err != nil {
		return "", err
	}
	if err := d.finishAside(); err != nil {
		return "", err
	}
	for _, sub := range subdirectories {
		if err := os.MkdirAll(d.path(sub), DirMode); err != nil {
			return "", fmt.Errorf("create %s: %w", sub, err)
		}
	}
	if err := osfile.SyncDir(d.root); err != nil {
		return "", err
	}
	return d.path(asidePrefix + old), d.Rebuilt() // no store is left that could be damaged
}

// intend records the intent. From then on the old incarnation never starts again.
func (d *Dir) intend(old string) error { return d.write("setting-aside", []byte(old+"\n")) }

// finishAside finishes a SetAside that was recorded and not completed, if there is one.
//
// It stores the new incarnation before it moves the log. A process without a log must never
// use the old incarnation's name, because a voter that has lost its memory could vote twice.
func (d *Dir) finishAside() error {
	raw, err := os.ReadFile(d.path("setting-aside"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read intent to set aside: %w", err)
	}
	old := strings.TrimSuffix(string(raw), "\n")
	if !isIncarnation(old) {
		return fmt.Errorf("read %s: %w: it must name an incarnation", d.path("setting-aside"), ErrDamaged)
	}
	if d.Incarnation() == old {
		if err := d.drawIncarnation(); err != nil {
			return err
		}
	}
	aside := d.path(asidePrefix + old)
	if err := os.MkdirAll(aside, DirMode); err != nil {
		return fmt.Errorf("create %s: %w", aside, err)
	}
	for _, sub := range []string{"raft", "state"} {
		if err := d.moveOnce(d.path(sub), filepath.Join(aside, sub)); err != nil {
			return err
		}
	}
	if err := d.crash("end intent"); err != nil {
		return err
	}
	if err := os.Remove(d.path("setting-aside")); err != nil {
		return fmt.Errorf("end intent to set aside: %w", err)
	}
	return osfile.SyncDir(d.root)
}

// moveOnce moves from to to, unless an earlier attempt has done so.
func (d *Dir) moveOnce(from, to string) error {
	if _, err := os.Lstat(to); err == nil {
		return nil
	}
	if err := d.crash("move " + filepath.Base(from)); err != nil {
		return err
	}
	if err := Rename(from, to); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("set %s aside: %w", filepath.Base(from), err)
	}
	return nil
}

func (d *Dir) crash(step string) error {
	if d.opts.crash == nil {
		return nil
	}
	return d.opts.crash(step)
}
