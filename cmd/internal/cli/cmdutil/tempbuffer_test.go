package cmdutil

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTempBufferWithFullDisk(t *testing.T) {
	name := filepath.Join(t.TempDir(), "full")
	want := "what the disk could take"
	if err := os.WriteFile(name, []byte(want), 0o600); err != nil {
		t.Fatal(err)
	}
	readOnly, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	b := &TempBuffer{file: readOnly}
	defer b.Close()
	for _, letter := range []string{"a", "b"} {
		page := strings.Repeat(letter, maxTempMemory)
		if _, err := io.WriteString(b, page); err != nil {
			t.Fatal(err)
		}
		want += page
	}
	stored, err := b.Reader()
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(stored); err != nil || string(got) != want {
		t.Errorf("got %d bytes and %v, want %d bytes", len(got), err, len(want))
	}
}
