package backup

import (
	"os"
	"path/filepath"
	"strings"
)

// search finds evidence in a directory tree. It follows symbolic links and visits each directory
// once.
type search struct {
	root    string
	visited map[string]bool

	files      []string // withdrawal files, relative to root
	backups    []string // state files, relative to root
	dataDirs   []string
	unreadable []Refused
}

// FindDataDirs returns the node data directories in a directory tree, which may include dir itself.
func FindDataDirs(dir string) ([]string, error) {
	s := search{root: dir, visited: map[string]bool{}}
	err := s.walk("")
	return s.dataDirs, err
}

func (s *search) path(name string) string { return filepath.Join(s.root, name) }

func (s *search) walk(dir string) error {
	resolved, err := filepath.Abs(s.path(dir))
	if err == nil {
		resolved, err = filepath.EvalSymlinks(resolved)
	}
	if err != nil || s.visited[resolved] {
		return err
	}
	s.visited[resolved] = true
	entries, err := os.ReadDir(s.path(dir))
	for _, entry := range entries {
		name := filepath.Join(dir, entry.Name())
		info, err := os.Stat(s.path(name))
		switch lower := strings.ToLower(entry.Name()); {
		case err != nil:
		case info.IsDir() && entry.Name() == "raft":
			s.dataDirs = append(s.dataDirs, s.path(dir))
		case info.IsDir():
			err = s.walk(name)
		case info.Mode().IsRegular() && strings.HasPrefix(lower, withdrawalsPrefix) && strings.HasSuffix(lower, suffix):
			s.files = append(s.files, name)
		case info.Mode().IsRegular() && strings.HasPrefix(lower, statePrefix) && strings.HasSuffix(lower, suffix):
			s.backups = append(s.backups, name)
		}
		if err != nil {
			s.unreadable = append(s.unreadable, Refused{name, err.Error()})
		}
	}
	return err
}
