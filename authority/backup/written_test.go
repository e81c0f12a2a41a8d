package backup

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestWrittenBy(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, fileName(statePrefix, time.Unix(0, 0), "eu-n1", "0123456789abcdef"))
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for node, want := range map[string]string{"eu-n1": file, "eu": "", "n1": ""} {
		if got, err := WrittenBy(dir, node); got != want || err != nil {
			t.Errorf("WrittenBy(%q) = %q, %v; want %q", node, got, err, want)
		}
	}
	if got, err := WrittenBy(filepath.Join(dir, "missing"), "n1"); got != "" || err != nil {
		t.Errorf("a missing directory: %q, %v", got, err)
	}
}
