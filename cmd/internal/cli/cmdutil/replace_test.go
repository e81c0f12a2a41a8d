package cmdutil

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func wantFile(t *testing.T, name, text string, mode fs.FileMode) {
	t.Helper()
	got, err := os.ReadFile(name)
	info, errStat := os.Stat(name)
	if err := errors.Join(err, errStat); err != nil {
		t.Fatal(err)
	}
	if string(got) != text || info.Mode() != mode {
		t.Errorf("%s has %q and mode %v, want %q and %v", name, got, info.Mode(), text, mode)
	}
}

func TestReplaceKeepsLinksAndMode(t *testing.T) {
	for _, replace := range []func(string, []byte) error{
		ReplacePublicFile,
		func(name string, data []byte) error { return ReplaceFile(name, data, 0o644) },
	} {
		t.Chdir(t.TempDir())
		if err := errors.Join(os.MkdirAll("dir/x", 0o700), os.Symlink("../file", "dir/link"), replace("dir/link", []byte("first"))); err != nil {
			t.Fatal(err)
		}
		wantFile(t, "file", "first", 0o644)
		if err := errors.Join(os.Chmod("file", 0o640), replace("dir/link", []byte("second"))); err != nil {
			t.Fatal(err)
		}
		wantFile(t, "file", "second", 0o640)
		if err := os.Link("file", "hard"); err != nil {
			t.Fatal(err)
		}
		for _, text := range []string{"a longer text", "short"} {
			if err := ReplaceFile("file", []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
			wantFile(t, "hard", text, 0o640)
		}
		for _, bad := range []string{"dir", filepath.Join("nowhere", "file")} {
			if CheckReplaceable(bad) == nil || replace(bad, []byte("x")) == nil {
				t.Errorf("%s counts as writable", bad)
			}
		}
		if left, err := os.ReadDir("."); err != nil || len(left) != 3 {
			t.Errorf("the directory has %v, want 3 entries: %v", left, err)
		}
	}
}
