package cmdutil

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// pairFixture creates a certificate, and a key that is in another directory and behind a link.
func pairFixture(t *testing.T) (cert, key File) {
	t.Helper()
	t.Chdir(t.TempDir())
	if err := errors.Join(os.Mkdir("certs", 0o755), os.Mkdir("private", 0o700), os.WriteFile("certs/a.pem", []byte("old cert"), 0o644),
		os.WriteFile("private/a.key", []byte("old key"), 0o600), os.Chmod("private/a.key", 0o640), os.Symlink("private/a.key", "a.key")); err != nil {
		t.Fatal(err)
	}
	return File{"certs/a.pem", []byte("new cert")}, File{"a.key", []byte("new key")}
}

func wantPair(t *testing.T, age string) {
	t.Helper()
	for name, want := range map[string]string{"certs/a.pem": age + " cert", "a.key": age + " key"} {
		if got, err := os.ReadFile(name); string(got) != want {
			t.Errorf("%s = %q, %v; want %q", name, got, err, want)
		}
	}
	if info, err := os.Stat("a.key"); err != nil || info.Mode() != 0o640 {
		t.Errorf("the key's mode changed: %v, %v", info, err)
	}
}

func wantOnlyPair(t *testing.T) {
	t.Helper()
	var got []string
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err == nil {
			got = append(got, d.Type().String()[:1]+path)
		}
		return err
	})
	if want := []string{"d.", "La.key", "dcerts", "-certs/a.pem", "dprivate", "-private/a.key"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("the files are %v, %v; want %v", got, err, want)
	}
}

func TestReplacePair(t *testing.T) {
	cert, key := pairFixture(t)
	if err := CheckPair(cert, key); err != nil {
		t.Fatal(err)
	}
	wantPair(t, "old")
	wantOnlyPair(t)
	if err := ReplacePair(cert, key); err != nil {
		t.Fatal(err)
	}
	wantPair(t, "new")
	wantOnlyPair(t)
}

func TestReplacePairSurvivesCrash(t *testing.T) {
	for done, want := range []string{"old", "old", "old", "old", "new", "new", "new"} {
		t.Run(fmt.Sprint("after step ", done), func(t *testing.T) {
			cert, key := pairFixture(t)
			p, err := newPair(cert, key)
			if err != nil {
				t.Fatal(err)
			}
			steps := append(p.steps(), func() error { return restoreFile(p.files[0].path) }, func() error { return restoreFile(p.files[1].path) })
			if err := runSteps(steps[:done]); err != nil {
				t.Fatal(err)
			}
			wantPair(t, want)

			// A container may mount the same tree elsewhere.
			dir, moved := filepath.Dir(physicalPath("certs")), filepath.Join(t.TempDir(), "moved")
			if err := os.Rename(dir, moved); err != nil {
				t.Fatal(err)
			}
			t.Chdir(moved)
			wantPair(t, want)

			if err := FinishPair(cert.Name); err != nil {
				t.Fatal(err)
			}
			wantPair(t, want)
			wantOnlyPair(t)
		})
	}
}

func TestReplacePairRefusesHardLink(t *testing.T) {
	cert, key := pairFixture(t)
	if err := os.Link("private/a.key", "copy.key"); err != nil {
		t.Fatal(err)
	}
	if err := ReplacePair(cert, key); err == nil || !strings.Contains(err.Error(), "hard link") {
		t.Errorf("got %v, want an error that names the hard link", err)
	}
	wantPair(t, "old")
}
