//go:build unix

package sudo

import (
	"errors"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
)

// ChownToCaller gives a path that root has just written to the user who ran sudo, provided that
// the path is in a directory of that user.
func ChownToCaller(path string) error {
	uid, uidErr := strconv.Atoi(os.Getenv("SUDO_UID"))
	gid, gidErr := strconv.Atoi(os.Getenv("SUDO_GID"))
	if uidErr != nil || gidErr != nil || !startedAsRoot {
		return nil
	}
	return chownIf(path, uid, gid, func(dir *syscall.Stat_t) bool { return int(dir.Uid) == uid })
}

// MkdirAll is like os.MkdirAll, and calls ChownToCaller for each directory that it creates.
func MkdirAll(path string, mode os.FileMode) error {
	path = filepath.Clean(path)
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) || filepath.Dir(path) == path {
		return os.MkdirAll(path, mode)
	}
	if err := MkdirAll(filepath.Dir(path), mode); err != nil {
		return err
	}
	if err := os.Mkdir(path, mode); err != nil {
		return err
	}
	return ChownToCaller(path)
}

// ChownToService gives a file that root has just written to PackageUser, provided that the file is
// in a directory of that user or of its group, such as /etc/chancery.
func ChownToService(path string) error {
	if !startedAsRoot {
		return nil
	}
	account, err := user.Lookup(PackageUser)
	if errors.Is(err, user.UnknownUserError(PackageUser)) || errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	u, err := fromAccount(account)
	if err != nil {
		return err
	}
	return chownIf(path, u.UID, u.GID, func(dir *syscall.Stat_t) bool {
		return int(dir.Uid) == u.UID || u.GID != 0 && int(dir.Gid) == u.GID
	})
}

var startedAsRoot = os.Geteuid() == 0

// chownIf changes the owner of path if its directory matches. It follows no link in that directory.
func chownIf(path string, uid, gid int, matches func(dir *syscall.Stat_t) bool) (err error) {
	path = filepath.Clean(path)
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	info, err := dir.Stat(".")
	if err != nil {
		return err
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); !ok || !matches(stat) {
		return nil
	}
	return dir.Lchown(filepath.Base(path), uid, gid)
}
