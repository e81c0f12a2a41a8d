package disk

import (
	"errors"
	"io/fs"
	"os"
	"testing"
)

func TestAttempt(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	errCrash := errors.New("crash")
	crash := false
	d, err := Open(t.TempDir(), Options{crash: func(string) error {
		if crash {
			return errCrash
		}
		return nil
	}})
	check(err)
	defer func() { check(d.Close()) }()
	files := []string{d.path("identity", "key"), d.RaftLog()}
	write := func() {
		for _, f := range files {
			check(os.WriteFile(f, nil, FileMode))
		}
	}
	wantFiles := func(when string, want bool) {
		t.Helper()
		for _, f := range files {
			if _, err := os.Stat(f); errors.Is(err, fs.ErrNotExist) == want {
				t.Errorf("%s: stat %s: %v", when, f, err)
			}
		}
	}

	check(d.BeginAttempt("a"))
	write()
	check(d.BeginAttempt("a"))
	wantFiles("the same attempt", true)

	crash = true
	if err := d.BeginAttempt("b"); !errors.Is(err, errCrash) {
		t.Fatalf("got %v, want a crash", err)
	}
	crash = false
	check(d.BeginAttempt("b"))
	wantFiles("another attempt", false)

	write()
	check(d.FinishAttempt())
	check(d.DiscardAttempt())
	if err := d.BeginAttempt("c"); !errors.Is(err, ErrNotBlank) {
		t.Errorf("got %v, want ErrNotBlank", err)
	}
	wantFiles("a finished attempt", true)
}

// An admin may put a key store back while a failed attempt is still recorded.
func TestDiscardAttemptKeepsKeyPairs(t *testing.T) {
	d, err := Open(t.TempDir(), Options{})
	if err != nil {
		t.Fatal(err)
	}
	identity, pair := d.path("identity", "node.key"), d.path("keys", "000102030405060708090a0b0c0d0e0f.key")
	if err := errors.Join(d.BeginAttempt("a"), os.MkdirAll(d.Keys(), DirMode), os.WriteFile(identity, nil, FileMode), os.WriteFile(pair, nil, FileMode)); err != nil {
		t.Fatal(err)
	}
	if err := d.BeginAttempt("b"); !errors.Is(err, ErrNotBlank) {
		t.Errorf("got %v, want ErrNotBlank", err)
	}
	if _, err := os.Stat(pair); err != nil {
		t.Errorf("the key pair was discarded: %v", err)
	}
	if _, err := os.Stat(identity); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the attempt's identity was kept: %v", err)
	}
	if err := d.Close(); err != nil {
		t.Error(err)
	}
}
