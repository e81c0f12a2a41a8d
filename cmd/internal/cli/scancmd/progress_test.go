package scancmd

import (
	"os"
	"path/filepath"
	"testing"
)

func TestTotalSize(t *testing.T) {
	dir := t.TempDir()
	for name, size := range map[string]int64{"small": 3, "other": 4, "skipped": maxFileSize + 1} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(path, size); err != nil {
			t.Fatal(err)
		}
	}
	sources := []string{dir, filepath.Join(dir, "small"), filepath.Join(dir, "missing")}
	if got := totalSize(t.Context(), sources); got != 10 {
		t.Errorf("got %d bytes, want 10", got)
	}
}
