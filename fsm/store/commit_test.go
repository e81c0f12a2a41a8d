package store

import (
	"errors"
	"io/fs"
	"syscall"
	"testing"

	"github.com/chancery-project/chancery/fsm/fsmtest"
)

func TestCommitReleasesReserve(t *testing.T) {
	script := fsmtest.Script(9)
	want := stands(t, script)
	for _, tt := range []struct {
		name     string
		errno    syscall.Errno
		failures int
		releases int
		wantErr  error
	}{
		{"full disk", syscall.ENOSPC, 1, 1, nil},
		{"quota exceeded", syscall.EDQUOT, 1, 1, nil},
		{"reserve used up", syscall.ENOSPC, 2, 1, syscall.ENOSPC},
		{"broken disk", syscall.EIO, 1, 0, syscall.EIO},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir, releases, attempts := t.TempDir(), 0, 0
			s := open(t, dir, Options{commitEvery: never, ReleaseReserve: func() error { releases++; return nil }})
			apply(t, s, batch(1, script))
			s.opts.crash = func(step string) error {
				if step != "commit: write" {
					return nil
				}
				if attempts++; attempts > tt.failures {
					return nil
				}
				return &fs.PathError{Op: "write", Path: fileName, Err: tt.errno}
			}
			err := s.commit()
			if !errors.Is(err, tt.wantErr) || releases != tt.releases {
				t.Fatalf("got error %v after %d releases, want %v after %d", err, releases, tt.wantErr, tt.releases)
			}
			if err == nil && standOf(t, open(t, copyDir(t, dir), Options{})) != want[len(script)] {
				t.Error("the file does not have the applied entries")
			}
		})
	}
}
