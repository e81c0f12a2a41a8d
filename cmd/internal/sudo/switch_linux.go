package sudo

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// CanSwitch reports whether the process may call Switch.
func CanSwitch() bool { return os.Geteuid() == 0 }

// Switch makes the process run as u. Root remains the saved user ID, which AsCaller needs and which
// keeps u's other processes from reading this one's memory. Child processes do not inherit it.
func Switch(u User) error {
	err := errors.Join(syscall.Setgroups(u.Groups), syscall.Setgid(u.GID), syscall.Setresuid(u.UID, u.UID, 0),
		os.Setenv("HOME", u.Home), os.Setenv("USER", u.Name), os.Setenv("LOGNAME", u.Name))
	if err != nil {
		return fmt.Errorf("switch to user %s: %w", u.Name, err)
	}
	return disableDumps()
}

// disableDumps must follow each change of the effective or file system user ID, because the kernel
// then resets the flag to fs.suid_dumpable.
func disableDumps() error {
	return os.NewSyscallError("prctl", unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0))
}

// DropRoot makes an earlier Switch permanent.
func DropRoot() error {
	if !switched() {
		return nil
	}
	return os.NewSyscallError("setresuid", syscall.Setresuid(-1, -1, os.Geteuid()))
}

func switched() bool {
	_, effective, saved := unix.Getresuid()
	return effective != 0 && saved == 0
}

// AsCaller runs f with the file permissions that the process had before Switch. Use it for paths
// from the command line. Other goroutines, including those that f starts, are not affected.
func AsCaller(f func() error) (err error) {
	if !switched() {
		return f()
	}
	runtime.LockOSThread() // the file system user ID belongs to the thread
	defer runtime.UnlockOSThread()
	previous, err := unix.SetfsuidRetUid(0)
	if err != nil {
		return os.NewSyscallError("setfsuid", err)
	}
	defer func() {
		if failed := unix.Setfsuid(previous); failed != nil {
			err = errors.Join(err, os.NewSyscallError("setfsuid", failed))
		} else if failed := disableDumps(); failed != nil {
			err = errors.Join(err, failed)
		}
	}()
	if err := disableDumps(); err != nil {
		return err
	}
	return f()
}
