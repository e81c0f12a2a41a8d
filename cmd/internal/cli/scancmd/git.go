package scancmd

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/scan"
)

func isGitDirectory(dir string) bool {
	for _, name := range []string{"HEAD", "objects", "refs"} {
		if _, err := os.Lstat(filepath.Join(dir, name)); err != nil {
			return false
		}
	}
	return true
}

func isObjectDirectory(path string) bool {
	return filepath.Base(path) == "objects" && isGitDirectory(filepath.Join(path, ".."))
}

// historyGap returns why a directory entry shows that the scan of root misses git history, or "".
func historyGap(root string, src source, entry fs.DirEntry, leaked bool) string {
	name, isObjects := entry.Name(), isObjectDirectory(src.path)
	switch {
	case !leaked && isObjects:
		return "git history is read only with --leaked"
	case !leaked:
		return ""
	case src.linked && (src.gitObjects || isObjects || name == ".git"):
		return scan.HistoryElsewhere
	case !entry.Type().IsRegular():
		return ""
	case src.gitObjects && name == "alternates", name == ".git" && !refersWithin(root, src.path, entry):
		return scan.HistoryElsewhere
	case src.gitObjects && strings.HasSuffix(name, ".promisor"):
		return scan.PartialClone
	case name == "shallow" && isGitDirectory(filepath.Dir(src.path)):
		return scan.ShallowClone
	}
	return ""
}

// refersWithin reports whether the .git file of a submodule or worktree refers to a directory below root.
func refersWithin(root, path string, entry fs.DirEntry) bool {
	const maxGitFile = 4096
	if info, err := entry.Info(); err != nil || info.Size() > maxGitFile {
		return false
	}
	content, _ := os.ReadFile(path) // an unreadable file refers to nothing
	target, ok := strings.CutPrefix(strings.TrimSpace(string(content)), "gitdir: ")
	if !ok {
		return false
	}
	if !filepath.IsAbs(target) {
		target = filepath.Join(filepath.Dir(path), target)
	}
	root, errRoot := realPath(root)
	target, errTarget := realPath(target)
	if errRoot != nil || errTarget != nil {
		return false
	}
	relative, err := filepath.Rel(root, target)
	return err == nil && filepath.IsLocal(relative)
}

func realPath(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(path)
}
