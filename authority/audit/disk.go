package audit

import (
	"os"
	"path/filepath"

	"github.com/chancery-project/chancery/fsm/osfile"
)

// disk is the part of a file system that the journal uses. Tests count its syncs and make
// them fail.
type disk interface {
	// create creates a new file for writing. It is an error if the file exists.
	create(path string) (file, error)
	// rename renames a file durably.
	rename(from, to string) error
	// remove deletes a file durably.
	remove(path string) error
}

// file is a segment that is being written.
type file interface {
	WriteAt(p []byte, offset int64) (int, error)
	// Datasync returns when all written data and the file's length are on the disk. After an
	// error the content is unknown, and the file is not used again.
	Datasync() error
	Truncate(size int64) error
	Close() error
}

type osDisk struct{}

func (osDisk) create(path string) (file, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osDisk) rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return osfile.SyncDir(filepath.Dir(to))
}

func (osDisk) remove(path string) error {
	if err := os.Remove(path); err != nil {
		return err
	}
	return osfile.SyncDir(filepath.Dir(path))
}

type osFile struct{ *os.File }

func (f osFile) Datasync() error { return osfile.Datasync(f.File) }
