package cmdutil

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// canRenameOver reports whether a rename can replace the file under all its names.
func canRenameOver(path string, info fs.FileInfo) bool {
	const fixed = unix.STATX_ATTR_MOUNT_ROOT | unix.STATX_ATTR_IMMUTABLE | unix.STATX_ATTR_APPEND
	var stat unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, 0, &stat); err == nil && stat.Attributes&fixed != 0 {
		return false
	}
	return info.Sys().(*syscall.Stat_t).Nlink == 1
}

// copyMetadata gives f the owner, group, extended attributes and mode of the file at path. ACLs and
// SELinux labels are extended attributes.
func copyMetadata(f *os.File, path string, info fs.FileInfo) error {
	stat := info.Sys().(*syscall.Stat_t)
	if err := f.Chown(int(stat.Uid), int(stat.Gid)); err != nil {
		return err
	}
	want, err := readXattrs(path)
	if err != nil {
		return err
	}
	have, err := readXattrs(f.Name())
	if err != nil {
		return err
	}
	for name := range have {
		if _, ok := want[name]; !ok { // such as the default ACL of the directory
			if err := unix.Fremovexattr(int(f.Fd()), name); err != nil {
				return err
			}
		}
	}
	// Setting user.* needs the write permission, which system.posix_acl_access may remove.
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(want))) {
		if value, ok := have[name]; !ok || value != want[name] {
			if err := unix.Fsetxattr(int(f.Fd()), name, []byte(want[name]), 0); err != nil {
				return err
			}
		}
	}
	return f.Chmod(info.Mode())
}

// readXattrs returns a file's extended attributes, except those that the kernel derives from its
// content.
func readXattrs(path string) (map[string]string, error) {
	buf := make([]byte, 64<<10) // the kernel's limit for the list and for each value
	n, err := unix.Listxattr(path, buf)
	if errors.Is(err, errors.ErrUnsupported) {
		n = 0
	} else if err != nil {
		return nil, err
	}
	attrs := map[string]string{}
	for name := range strings.SplitSeq(string(buf[:n]), "\x00") {
		if name == "" || name == "security.ima" || name == "security.evm" {
			continue
		}
		size, err := unix.Getxattr(path, name, buf)
		if err != nil {
			return nil, err
		}
		attrs[name] = string(buf[:size])
	}
	return attrs, nil
}

// lockDir waits for an exclusive lock, which lasts until dir is closed.
func lockDir(dir *os.File) error {
	for {
		switch err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); {
		case errors.Is(err, unix.EBADF), errors.Is(err, unix.ENOLCK): // NFS cannot lock a directory
			return nil
		case !errors.Is(err, unix.EINTR):
			return err
		}
	}
}

// tryLockDir is lockDir without waiting. It reports false only if another process has the lock.
func tryLockDir(dir *os.File) bool {
	return !errors.Is(unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK)
}
