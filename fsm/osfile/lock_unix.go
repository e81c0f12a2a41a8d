//go:build unix

package osfile

import (
	"io"
	"os"

	"github.com/gofrs/flock"
)

// Lock locks a file for this process, and creates it if necessary. The kernel releases the lock
// when the result is closed or the process ends. The error is ErrLocked if another process holds it.
func Lock(path string) (io.Closer, error) {
	lock := flock.New(path, flock.SetFlag(os.O_RDWR|os.O_CREATE), flock.SetPermissions(0o600))
	locked, err := lock.TryLock()
	if err != nil {
		return nil, err
	}
	if !locked {
		return nil, ErrLocked
	}
	return lock, nil
}
