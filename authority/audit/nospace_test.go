package audit

import (
	"io/fs"
	"syscall"
	"testing"
)

func TestFullDiskReleasesReserve(t *testing.T) {
	for name, fill := range map[string]func(*tapDisk){
		"write":  func(d *tapDisk) { d.writeErr, d.bytesLeft = &fs.PathError{Op: "write", Err: syscall.ENOSPC}, 100 },
		"create": func(d *tapDisk) { d.createErr = &fs.PathError{Op: "open", Err: syscall.EDQUOT} },
	} {
		t.Run(name, func(t *testing.T) {
			d, dir, releases := &tapDisk{}, t.TempDir(), 0
			j := open(t, dir, Options{disk: d, ReleaseReserve: func() error {
				releases++
				d.set(func(d *tapDisk) { d.writeErr, d.createErr = nil, nil })
				return nil
			}})
			appendN(t, j, 3)
			d.set(fill)
			j.rotateNext.Store(name == "create")
			appendN(t, j, 3)
			head := j.Head()
			closeJournal(t, j)
			if _, err := Verify(dir, head); err != nil || releases != 1 {
				t.Errorf("got error %v after %d releases, want none after 1", err, releases)
			}
		})
	}
}
