package commitfile

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestDamagedSlotFallsBackToTheOther(t *testing.T) {
	path := filepath.Join(t.TempDir(), "commit")
	older, newer := Entry{9, [32]byte{1}}, Entry{7, [32]byte{2}}
	var previous Entry
	for _, e := range []Entry{older, newer} {
		f, got, err := Open(path)
		if err != nil || got != previous {
			t.Fatalf("Open = %v, %v; want %v", got, err, previous)
		}
		f.Set(e)
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			t.Fatal(err)
		}
		previous = e
	}
	intact, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	check := func(content []byte, want Entry) {
		t.Helper()
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, got, err := Open(path); err != nil || got != want {
			t.Fatalf("Open = %v, %v; want %v", got, err, want)
		}
	}
	check(intact, newer)
	check(intact[:10], Entry{})
	for slot, want := range []Entry{older, newer} {
		for i := range recordBytes + 4 {
			damaged := bytes.Clone(intact)
			damaged[slot*slotBytes+i] ^= 1
			check(damaged, want)
		}
	}
}
