package cmdutil

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/chancery-project/chancery/fsm/osfile"
)

// ReplaceFile changes the content of a regular file and keeps the rest: its owner, group, mode, ACLs,
// extended attributes and links. If the file does not exist, it is created with mode perm.
//
// The replacement is atomic if a new file can take the place of the old one without losing any of
// those. Otherwise, as for a bind-mounted file or in a read-only directory, it is written in place.
func ReplaceFile(name string, data []byte, perm fs.FileMode) error {
	r, err := planReplacement(name, len(data))
	if err != nil {
		return err
	}
	w := osfile.AtomicWriter{Perm: perm, Sync: osfile.SyncIfSupported}
	if r.old == nil {
		return w.WriteFile(r.path, data)
	}
	if !r.inPlace {
		w.Perm = SecretMode // until the file has its owner and ACL
		err := w.Write(r.path, func(f *os.File) error { return r.fill(f, data) })
		if !errors.Is(err, syscall.EBUSY) { // a mount point that the kernel did not report as one
			return err
		}
	}
	return overwrite(r.path, data)
}

// CheckReplaceable returns the error with which ReplaceFile would fail. Commands call it before they
// request something that must not be lost. It accepts "", "-", pipes and devices.
func CheckReplaceable(name string) error {
	info, err := os.Stat(name)
	if name == "" || name == "-" || err == nil && !info.Mode().IsRegular() && !info.IsDir() {
		return nil
	}
	size := 16 << 10 // room for a certificate and its chain
	if err == nil {
		size += int(min(info.Size(), 1<<20))
	}
	if _, err := planReplacement(name, size); err != nil {
		return &Error{Cause: fmt.Errorf("%w; no request was sent", err),
			ErrorInfo: ErrorInfo{Hint: "make the file writable for this user, or choose another one"}}
	}
	return nil
}

// A replacement is the way in which one file can be written.
type replacement struct {
	path    string      // not a symbolic link
	old     fs.FileInfo // nil if the file does not exist
	inPlace bool
}

// planReplacement finds by a dry run how size bytes can be written to a file.
func planReplacement(name string, size int) (replacement, error) {
	r := replacement{path: followLinks(missingTarget(name))}
	old, err := os.Stat(r.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = r.tryNewFile(size)
	case err != nil:
	case !old.Mode().IsRegular():
		err = errors.New("not a regular file")
	default:
		r.old = old
		if canRenameOver(r.path, old) {
			// On a full disk, writing in place could destroy the file.
			if err = r.tryNewFile(size); err == nil || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
				break
			}
		}
		r.inPlace = true
		var f *os.File
		if f, err = os.OpenFile(r.path, os.O_WRONLY, 0); err == nil {
			err = f.Close()
		}
	}
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err // the path may be that of a temporary file
	}
	if err != nil {
		return r, fmt.Errorf("cannot write %s: %w", name, err)
	}
	return r, nil
}

// tryNewFile prepares a file beside the old one, and removes it again.
func (r replacement) tryNewFile(size int) error {
	dir, _ := filepath.Split(r.path)
	f, err := os.CreateTemp(dir+".", osfile.TempInfix+"*")
	if err != nil {
		return err
	}
	return errors.Join(r.fill(f, make([]byte, size)), f.Close(), os.Remove(f.Name()))
}

func (r replacement) fill(f *os.File, data []byte) error {
	if _, err := f.Write(data); err != nil || r.old == nil {
		return err
	}
	return copyMetadata(f, r.path, r.old)
}

// followLinks returns the file that name refers to, or name itself if there is none.
func followLinks(name string) string {
	if target, err := filepath.EvalSymlinks(name); err == nil {
		return target
	}
	return name
}

// missingTarget returns the file that a dangling link refers to, and any other name unchanged.
func missingTarget(name string) string {
	if _, err := os.Stat(name); !errors.Is(err, fs.ErrNotExist) { // also for a loop of links
		return name
	}
	target, err := os.Readlink(name)
	if err != nil {
		return name
	}
	if !filepath.IsAbs(target) {
		dir, _ := filepath.Split(name) // filepath.Join would resolve ".." without regard to links
		target = dir + target
	}
	return missingTarget(target)
}

// overwrite writes a file in place. It extends the file first, so that a full disk is noticed while
// the old content is intact.
func overwrite(path string, data []byte) (err error) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	old, err := f.Stat()
	if err != nil {
		return err
	}
	if size := old.Size(); size < int64(len(data)) {
		if _, err := f.WriteAt(data[size:], size); err != nil {
			return errors.Join(err, f.Truncate(size))
		}
	}
	if _, err := f.WriteAt(data, 0); err != nil {
		return err
	}
	return errors.Join(f.Truncate(int64(len(data))), f.Sync())
}
