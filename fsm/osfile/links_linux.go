package osfile

import (
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxLinks is the kernel's limit on the symbolic links in one path.
const maxLinks = 40

// StatTrusted is like os.Stat, but fails if path leads through one user's symbolic link to another
// user's file. That link could make root read a file that the link's owner may not read. Links
// that belong to root may lead anywhere.
func StatTrusted(path string) (fs.FileInfo, error) {
	if path == "" {
		return os.Stat(path)
	}
	// Each name is opened relative to its open directory, so no part of the path can be replaced
	// between its check and its use.
	at := unix.AT_FDCWD
	var info fs.FileInfo
	var links []fs.FileInfo
	for rest := pathNames(path); len(rest) > 0; {
		name := rest[0]
		rest = rest[1:]
		f, found, err := openPath(at, name)
		if err != nil {
			return nil, &fs.PathError{Op: "stat", Path: path, Err: err}
		}
		defer f.Close() // not earlier, because the next name is opened relative to f
		if found.Mode()&fs.ModeSymlink == 0 {
			at, info = int(f.Fd()), found
			continue
		}
		if links = append(links, found); len(links) > maxLinks {
			return nil, &fs.PathError{Op: "stat", Path: path, Err: unix.ELOOP}
		}
		target := make([]byte, unix.PathMax)
		n, err := unix.Readlinkat(int(f.Fd()), "", target)
		if err != nil {
			return nil, &fs.PathError{Op: "readlink", Path: path, Err: err}
		}
		rest = append(pathNames(string(target[:n])), rest...)
	}
	for _, link := range links {
		if uid := ownerOf(link); uid != 0 && uid != ownerOf(info) {
			return nil, fmt.Errorf("%s leads through the symbolic link %q of user %d to a file of user %d: if you trust the link, give it to root with chown -h",
				path, link.Name(), uid, ownerOf(info))
		}
	}
	return info, nil
}

// pathNames splits path. The first name of an absolute path is "/".
func pathNames(path string) []string {
	names := strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
	if strings.HasPrefix(path, "/") {
		return append([]string{"/"}, names...)
	}
	return names
}

// openPath opens name in the directory dir, without following a link or reading the file.
func openPath(dir int, name string) (*os.File, fs.FileInfo, error) {
	fd, err := unix.Openat(dir, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	f := os.NewFile(uintptr(fd), name)
	info, err := f.Stat()
	if err != nil {
		_ = f.Close() // nothing was written
		return nil, nil, err
	}
	return f, info, nil
}

func ownerOf(info fs.FileInfo) uint32 { return info.Sys().(*syscall.Stat_t).Uid }
