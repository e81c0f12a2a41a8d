//go:build extended && linux

package cmdutil

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func TestReplaceFileKeepsOwner(t *testing.T) {
	name := filepath.Join(t.TempDir(), "web.pem")
	if err := errors.Join(os.WriteFile(name, []byte("old"), 0o640), os.Chown(name, 65534, 65533), ReplaceFile(name, []byte("new"), 0o644)); err != nil {
		t.Fatal(err)
	}
	wantFile(t, name, "new", 0o640)
	var stat unix.Stat_t
	if err := unix.Stat(name, &stat); err != nil || stat.Uid != 65534 || stat.Gid != 65533 {
		t.Errorf("the owner is %d:%d, want 65534:65533: %v", stat.Uid, stat.Gid, err)
	}
}

func TestReplaceFileOnMounts(t *testing.T) {
	dir, source := t.TempDir(), filepath.Join(t.TempDir(), "real.pem")
	name := filepath.Join(dir, "web.pem")
	mount := func(source, target, kind string, flags uintptr, options string) {
		t.Helper()
		if err := unix.Mount(source, target, kind, flags, options); err != nil {
			t.Fatal(err)
		}
	}
	replace := func(text string) {
		t.Helper()
		if err := errors.Join(CheckReplaceable(name), ReplaceFile(name, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
		wantFile(t, source, text, 0o640)
	}
	refuse := func(name string, want syscall.Errno) {
		t.Helper()
		if err := CheckReplaceable(name); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
	mount("tmpfs", dir, "tmpfs", 0, "size=8k")
	defer unix.Unmount(dir, unix.MNT_DETACH) //nolint:errcheck // TempDir fails if it stays
	if err := errors.Join(os.WriteFile(name, []byte("x"), 0o600), os.WriteFile(source, []byte("old"), 0o640)); err != nil {
		t.Fatal(err)
	}
	refuse(name, syscall.ENOSPC)

	mount(source, name, "", unix.MS_BIND, "")
	replace("in a writable directory")
	mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, "size=1m")
	replace("read-only")
	refuse(filepath.Join(dir, "new.pem"), syscall.EROFS)

	mount("", dir, "", unix.MS_REMOUNT, "")
	mount("", name, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, "")
	refuse(name, syscall.EROFS)
}
