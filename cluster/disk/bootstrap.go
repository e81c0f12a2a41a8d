package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/osfile"
)

// attemptFile exists while a server is creating or joining a cluster by itself. It proves that the
// directory was blank before, so that its content can be discarded after a crash.
const attemptFile = "bootstrap"

// An Attempt identifies one attempt to create or join a cluster.
type Attempt string

// ErrNotBlank is returned by BeginAttempt for a directory with content that no Attempt wrote.
var ErrNotBlank = errors.New("data directory is not empty")

// UnfinishedAttempt returns the attempt that was begun in root and not finished, or "".
func UnfinishedAttempt(root string) (Attempt, error) {
	b, err := os.ReadFile(filepath.Join(root, attemptFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return Attempt(strings.TrimSpace(string(b))), err
}

// BeginAttempt records an attempt in a blank directory. It keeps the files of an unfinished attempt
// with the same name, and discards those of any other.
func (d *Dir) BeginAttempt(a Attempt) error {
	if last, err := UnfinishedAttempt(d.root); err != nil || last == a {
		return err
	}
	if err := d.DiscardAttempt(); err != nil {
		return err
	}
	if blank, err := Blank(d.root); err != nil {
		return err
	} else if !blank {
		return fmt.Errorf("%s: %w", d.root, ErrNotBlank)
	}
	return d.write(attemptFile, []byte(a+"\n"))
}

// DiscardAttempt removes the files of an unfinished attempt. It keeps the software key store: no
// attempt writes there, so an admin has put those keys back.
func (d *Dir) DiscardAttempt() error {
	if last, err := UnfinishedAttempt(d.root); err != nil || last == "" {
		return err
	}
	var dirs []string
	err := fs.WalkDir(os.DirFS(d.root), ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.path(name) == d.Keys():
			if e.IsDir() {
				return fs.SkipDir
			}
		case e.IsDir():
			dirs = append(dirs, d.path(name))
		case name != attemptFile && !slices.Contains(unmeaning, name):
			return errors.Join(os.Remove(d.path(name)), d.crash("discard "+name))
		}
		return nil
	})
	for _, dir := range dirs {
		err = errors.Join(err, osfile.SyncDir(dir))
	}
	if err != nil {
		return fmt.Errorf("discard an unfinished bootstrap: %w", err)
	}
	return d.FinishAttempt()
}

// FinishAttempt records that the content of the directory must be kept.
func (d *Dir) FinishAttempt() error {
	if err := os.Remove(d.path(attemptFile)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return osfile.SyncDir(d.root)
}
