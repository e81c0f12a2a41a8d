package osfile

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/windows"
)

// Lock locks a file for this process, and creates it if necessary. Windows releases the lock when
// the file is closed or the process ends. The error is ErrLocked if another process holds it.
func Lock(path string) (io.Closer, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	// Others cannot read a locked range, so the lock covers one byte far beyond any content.
	// Package flock locks the first byte instead, which would not exclude a released program.
	at := &windows.Overlapped{OffsetHigh: 1 << 30}
	err = windows.LockFileEx(windows.Handle(f.Fd()), windows.LOCKFILE_EXCLUSIVE_LOCK|windows.LOCKFILE_FAIL_IMMEDIATELY, 0, 1, 0, at)
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		err = ErrLocked
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
