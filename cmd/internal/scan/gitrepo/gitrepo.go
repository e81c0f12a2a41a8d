// Package gitrepo tells from a repository's own files which history it lacks. It neither runs git, which
// would obey the repository's configuration, nor contacts a remote.
//
// The files are hostile. Only regular files are read, up to a limit, and no reason quotes more of them than
// a remote's name that is safe in a command, and the repository's quoted path.
package gitrepo

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/chancery-project/chancery/fsm/userinput"
)

const (
	maxFileSize    = 4 << 20
	maxConfigFiles = 32
	maxSettings    = 100_000 // in a file and those that it includes; each takes far more memory than its text
)

var errSpecialFile = errors.New("it is not a regular file")

// open does not block on a pipe, and does not open a device.
func open(path string) (*os.File, error) {
	if info, err := os.Stat(path); err != nil {
		return nil, err
	} else if !info.Mode().IsRegular() {
		return nil, errSpecialFile
	}
	return os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

func readFile(path string) (string, error) {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() == 0 {
		return "", nil // files in /proc claim to be empty, and some of them block
	}
	f, err := open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	data, err := userinput.Read("it", f, maxFileSize)
	return string(data), err
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// Directory returns the git directory for a .git entry: the entry itself, or for the file of a submodule or
// worktree, the directory that it refers to.
func Directory(dotGit string) (dir string, ok bool) {
	if info, err := os.Stat(dotGit); err == nil && info.IsDir() {
		return dotGit, true
	}
	content, _ := readFile(dotGit) // an unreadable file refers to nothing
	dir, ok = strings.CutPrefix(strings.TrimSpace(content), "gitdir: ")
	return resolve(dir, dotGit), ok
}

// resolve interprets a path that is written in a file.
func resolve(path, file string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(filepath.Dir(file), path)
}

// A configReader follows the includes of a repository's configuration.
type configReader struct {
	files    int
	parsed   int // the number of settings in those files
	settings []setting
}

// read appends a file's settings. Conditions are not evaluated, so a file that is included under one can
// narrow what a remote fetches, but cannot widen it.
func (r *configReader) read(path string, conditional bool) error {
	r.files++
	if r.files > maxConfigFiles {
		return errBadConfig
	}
	text, err := readFile(path)
	if errors.Is(err, fs.ErrNotExist) { // git ignores it too
		return nil
	} else if err != nil {
		return err
	}
	settings, err := parseConfig(text)
	if err != nil {
		return err
	}
	r.parsed += len(settings)
	if r.parsed > maxSettings {
		return errBadConfig
	}
	for _, s := range settings {
		switch {
		case s.key == "path" && slices.Contains([]string{"include", "includeif"}, s.section):
			if rest, ok := strings.CutPrefix(s.value, "~/"); ok {
				home, _ := os.UserHomeDir() // without one, the file is not found
				s.value = filepath.Join(home, rest)
			}
			if err := r.read(resolve(s.value, path), conditional || s.section == "includeif"); err != nil {
				return err
			}
		case !conditional || s.key != "fetch" || !covers(s.value, branchPrefix):
			r.settings = append(r.settings, s)
		}
	}
	return nil
}
