package audit

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestLostSegmentFailsNextRecord(t *testing.T) {
	for name, lose := range map[string]func(dir string) error{
		"directory deleted": os.RemoveAll,
		"segment deleted":   func(dir string) error { return os.Remove(filepath.Join(dir, segmentName(1))) },
		"replaced by a copy": func(dir string) error {
			return errors.Join(os.Rename(dir, dir+".old"), os.CopyFS(dir, os.DirFS(dir+".old")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			j := open(t, dir, Options{})
			appendN(t, j, 1)
			if err := lose(dir); err != nil {
				t.Fatal(err)
			}
			synced, err := j.Begin(t.Context(), decision("k"))
			if err == nil {
				err = synced(t.Context())
			}
			if !errors.Is(err, ErrUnavailable) || j.Head().Seq != 1 {
				t.Errorf("got %v at record %d, want ErrUnavailable at record 1", err, j.Head().Seq)
			}
			if err := j.Close(); !errors.Is(err, ErrUnavailable) {
				t.Errorf("Close() = %v, want ErrUnavailable", err)
			}
		})
	}
}
