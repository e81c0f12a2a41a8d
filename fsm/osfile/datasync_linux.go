package osfile

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/chancery-project/chancery/fsm/fault"
)

// Datasync makes the data of a file durable, and its length if that has changed. It does not
// sync the inode's times. For data in space that was written before, this saves a commit of the
// file system's journal.
func Datasync(f *os.File) error {
	fault.Reached(fault.DiskSync)
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if !errors.Is(err, unix.EINTR) { // a signal interrupted the call, which says nothing about the data
			return os.NewSyscallError("fdatasync", err)
		}
	}
}
