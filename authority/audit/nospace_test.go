package audit

import (
	"errors"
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

func TestJournalContinuesWhenThereIsSpaceAgain(t *testing.T) {
	full := &fs.PathError{Op: "write", Err: syscall.ENOSPC}
	for name, tc := range map[string]struct {
		fill   func(*tapDisk)
		rotate bool
	}{
		"part of a record": {fill: func(d *tapDisk) { d.writeErr, d.bytesLeft = full, 100 }},
		"part of a header": {fill: func(d *tapDisk) { d.writeErr, d.bytesLeft = full, 10 }, rotate: true},
		"new segment":      {fill: func(d *tapDisk) { d.createErr = &fs.PathError{Op: "open", Err: syscall.EDQUOT} }, rotate: true},
	} {
		t.Run(name, func(t *testing.T) {
			d, dir := &tapDisk{}, t.TempDir()
			j := open(t, dir, Options{disk: d})
			appendN(t, j, 3)
			d.set(tc.fill)
			j.rotateNext.Store(tc.rotate)
			if err := j.AppendAsync(Record{Kind: Start}); err != nil {
				t.Fatal(err)
			}
			if _, err := j.Append(t.Context(), Record{Kind: Stop}); !errors.Is(err, ErrUnavailable) || j.CheckStorage() == nil {
				t.Fatalf("on a full disk, Append returns %v, and CheckStorage %v", err, j.CheckStorage())
			}

			d.set(func(d *tapDisk) { d.writeErr, d.createErr = nil, nil })
			if _, err := j.Append(t.Context(), Record{Kind: Stop}); err != nil || j.CheckStorage() != nil {
				t.Fatalf("with space, Append returns %v, and CheckStorage %v", err, j.CheckStorage())
			}
			head := j.Head()
			closeJournal(t, j)
			if _, err := Verify(dir, head); err != nil || head.Seq != 5 {
				t.Errorf("got %d records and the error %v, want 5 with the one that nobody waited for", head.Seq, err)
			}
		})
	}
}
