package scancmd

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/scan"
	"github.com/chancery-project/chancery/cmd/internal/scan/gitrepo"
	"github.com/chancery-project/chancery/fsm/userinput"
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

// isMaintenanceLock reports whether src is the empty lock file of git's background maintenance. It appears
// briefly after each fetch, and would be listed as unreadable if it vanished before it is opened.
func isMaintenanceLock(src source) bool {
	if !src.gitObjects || filepath.Base(src.path) != "maintenance.lock" {
		return false
	}
	info, err := os.Lstat(src.path)
	return os.IsNotExist(err) || (err == nil && info.Size() == 0)
}

// historyGap returns why a directory entry shows that the scan of root misses git history, or "".
func historyGap(root string, src source, entry fs.DirEntry, leaked bool) string {
	name, isObjects := entry.Name(), isObjectDirectory(src.path)
	switch {
	case !leaked:
		return ""
	case src.linked && (src.gitObjects || isObjects || name == ".git"):
		return scan.HistoryElsewhere
	case !entry.Type().IsRegular():
		return ""
	case src.gitObjects && name == "alternates", name == ".git" && !refersWithin(root, src.path):
		return scan.HistoryElsewhere
	case src.gitObjects && strings.HasSuffix(name, ".promisor"):
		return scan.PartialClone
	case name == "shallow" && isGitDirectory(filepath.Dir(src.path)):
		return gitrepo.InRepository(filepath.Dir(src.path), scan.ShallowClone)
	}
	return ""
}

// A repository is the git directory whose objects the scan is in.
type repository struct {
	dir string
	// hasIndex means that listSubmodules covers its submodules. Otherwise, only its trees show them.
	hasIndex bool
}

// enterRepository lists what the repository in a git directory has not fetched from its remotes.
func (r *reader) enterRepository(dir string) *repository {
	r.readHistory = true
	for _, reason := range gitrepo.RemoteGaps(dir) {
		r.skipHistory(dir, gitrepo.InRepository(dir, reason))
	}
	return &repository{dir: dir, hasIndex: gitrepo.HasIndex(dir)}
}

// listSubmodules lists the missing submodules of the checkout that has this .git entry.
func (r *reader) listSubmodules(dotGit string) {
	dotGit = filepath.Clean(dotGit)
	dir, ok := gitrepo.Directory(dotGit)
	if !ok {
		return
	}
	checkout := filepath.Dir(dotGit)
	for _, path := range gitrepo.Submodules(checkout, dir) {
		path = filepath.Join(checkout, path)
		if _, err := os.Lstat(filepath.Join(path, ".git")); err != nil {
			r.skipHistory(path, gitrepo.InRepository(checkout, gitrepo.SubmoduleNotCheckedOut))
		}
	}
}

// skipHistory lists a part of git's history that the scan misses.
func (r *reader) skipHistory(path, reason string) {
	r.matcher.addSkipped(skipped{place: place{Path: userinput.Redact(path)}, Reason: userinput.Redact(reason), tolerable: true})
}

// refersWithin reports whether the .git file of a submodule or worktree refers to a directory below root.
func refersWithin(root, path string) bool {
	target, ok := gitrepo.Directory(path)
	if !ok {
		return false
	}
	root, errRoot := realPath(root)
	target, errTarget := realPath(target)
	if errRoot != nil || errTarget != nil {
		return false
	}
	return isWithin(root, target)
}

func realPath(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(path)
}
