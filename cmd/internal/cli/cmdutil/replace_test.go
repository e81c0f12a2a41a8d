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

// TestReplacePublic: whoever has the old file open goes on reading the old text; a file
// that cannot be replaced stays as it is, and nothing is left beside it.
func TestReplacePublic(t *testing.T) {
	dir := t.TempDir()
	file, held := filepath.Join(dir, "jwks.json"), filepath.Join(dir, "held")
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"old", "new"} {
		if err := ReplacePublicFile(filepath.Join(link, "jwks.json"), []byte(text)); err != nil {
			t.Fatal(err)
		}
		if text == "old" {
			if err := os.Link(file, held); err != nil {
				t.Fatal(err)
			}
		}
	}
	for name, want := range map[string]string{file: "new", held: "old"} {
		if got, err := os.ReadFile(name); err != nil || string(got) != want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o644 {
		t.Errorf("%v, %v", info, err)
	}
	taken := filepath.Join(dir, "taken")
	if err := os.MkdirAll(filepath.Join(taken, "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, bad := range []string{taken, filepath.Join(dir, "nowhere", "jwks.json")} {
		if err := ReplacePublicFile(bad, []byte("x")); err == nil {
			t.Errorf("%s was replaced", bad)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 3 {
		t.Errorf("%v, %v", left, err)
	}
}

// consumer run may write as root into a directory that a service owns.
func TestReplacePublicFileDoesNotFollowLinks(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.WriteFile("other", []byte("old"), 0o600), os.Symlink("other", "link"), ReplacePublicFile("link", []byte("new"))); err != nil {
		t.Fatal(err)
	}
	wantFile(t, "other", "old", 0o600)
	wantFile(t, "link", "new", 0o644)
}

func TestReplaceKeepsLinksAndMode(t *testing.T) {
	t.Chdir(t.TempDir())
	replace := func(name, text string) error { return ReplaceFile(name, []byte(text), 0o644) }
	if err := errors.Join(os.MkdirAll("dir/x", 0o700), os.Symlink("../file", "dir/link"), replace("file", "first")); err != nil {
		t.Fatal(err)
	}
	wantFile(t, "file", "first", 0o644)
	if err := errors.Join(os.Chmod("file", 0o640), replace("dir/link", "second")); err != nil {
		t.Fatal(err)
	}
	wantFile(t, "file", "second", 0o640)
	if err := os.Link("file", "hard"); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"a longer text", "short"} {
		if err := replace("file", text); err != nil {
			t.Fatal(err)
		}
		wantFile(t, "hard", text, 0o640)
	}
	for _, bad := range []string{"dir", filepath.Join("nowhere", "file")} {
		if CheckReplaceable(bad) == nil || replace(bad, "x") == nil {
			t.Errorf("%s counts as writable", bad)
		}
	}
	if left, err := os.ReadDir("."); err != nil || len(left) != 3 {
		t.Errorf("the directory has %v, want 3 entries: %v", left, err)
	}
}
