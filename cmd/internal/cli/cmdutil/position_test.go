package cmdutil

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestPositionOfRemovedNodeIsDiscarded(t *testing.T) {
	file := filepath.Join(t.TempDir(), "seen.json")
	if err := os.WriteFile(file, []byte(`{"epoch":1,"index":9,"members":["a","b"]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name    string
		members []string
		age     time.Duration
		discard bool
	}{
		{"node added", []string{"a", "b", "c"}, time.Hour, false},
		{"members unknown", nil, time.Hour, false},
		{"node removed, another may lag", []string{"a"}, -time.Hour, false},
		{"node removed", []string{"a"}, time.Hour, true},
	} {
		if err := os.Chtimes(file, time.Time{}, time.Now().Add(-tc.age)); err != nil {
			t.Fatal(err)
		}
		if p, discard := readPosition(file, tc.members); p.Index != 9 || discard != tc.discard {
			t.Errorf("%s: got %+v, discard: %t", tc.name, p, discard)
		}
	}
}
