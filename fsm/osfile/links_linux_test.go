package osfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestStatTrustedResolvesLikeTheKernel(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	// Kubernetes mounts a secret like this.
	err := errors.Join(os.MkdirAll("..2026/sub", 0o700), os.WriteFile("..2026/pin", nil, 0o600), os.Symlink("..2026", "..data"), os.Symlink("..data/pin", "pin"),
		os.Symlink(filepath.Join(dir, "..data/sub"), "absolute"), os.Symlink("loop", "loop"), os.Symlink("gone", "dangling"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"pin", dir + "//./pin", "absolute/../pin", "..data", "/"} {
		want, _ := os.Stat(path) // if it fails, the files differ
		if got, err := StatTrusted(path); err != nil || !os.SameFile(got, want) {
			t.Errorf("%s: got %v, %v", path, got, err)
		}
	}
	for path, want := range map[string]error{"": fs.ErrNotExist, "dangling": fs.ErrNotExist, "loop": syscall.ELOOP, "pin/x": syscall.ENOTDIR} {
		if _, err := StatTrusted(path); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", path, err, want)
		}
	}
}
