package guard

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/chancery-project/chancery/cluster/disk"
)

// File is a Store on another volume. The directory must exist: if the volume is not mounted,
// a new one in its place would look like a guard that was never written.
type File struct {
	Dir  string
	Name string // of the node, so that several nodes can use one directory
}

func (f File) path() string { return filepath.Join(f.Dir, f.Name+".guard") }

// Exists reports whether the file is there.
func (f File) Exists() bool {
	_, err := os.Stat(f.path())
	return err == nil
}

// Load implements Store.
func (f File) Load(context.Context) ([]byte, error) {
	if _, err := os.Stat(f.Dir); err != nil {
		return nil, fmt.Errorf("look at the directory of the rollback guard: %w", err)
	}
	b, err := os.ReadFile(f.path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrNone
	}
	if err != nil {
		return nil, fmt.Errorf("read the rollback guard: %w", err)
	}
	return b, nil
}

// Save implements Store.
func (f File) Save(_ context.Context, record []byte) error {
	if err := disk.WriteFileAtomic(f.path(), record, disk.FileMode); err != nil {
		return fmt.Errorf("write the rollback guard: %w", err)
	}
	return nil
}
