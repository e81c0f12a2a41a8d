package osfile

import (
	"errors"
	"io/fs"
	"slices"
	"syscall"
)

// IsNoSpace reports whether a write, or the creation or removal of a file, failed because the disk
// is full. It is false for a failed sync: NFS and thin volumes report a full disk only then, and it is
// unknown what was written. Such a write must not be retried.
func IsNoSpace(err error) bool {
	var pathErr *fs.PathError
	return errors.As(err, &pathErr) && slices.Contains([]string{"write", "open", "remove"}, pathErr.Op) &&
		(errors.Is(pathErr.Err, syscall.ENOSPC) || errors.Is(pathErr.Err, syscall.EDQUOT))
}

// RetryIfFull calls write. If the disk is full and release is not nil, it calls release to free
// reserved space, and retries write once.
func RetryIfFull(release, write func() error) error {
	err := write()
	if release == nil || !IsNoSpace(err) {
		return err
	}
	if releaseErr := release(); releaseErr != nil {
		return errors.Join(err, releaseErr)
	}
	return write()
}
