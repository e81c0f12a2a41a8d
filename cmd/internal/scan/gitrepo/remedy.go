package gitrepo

import (
	"path/filepath"
	"regexp"
	"strings"

	"github.com/chancery-project/chancery/fsm/shell"
)

// repositoryCommand matches the git commands in a reason that act on an existing repository.
var repositoryCommand = regexp.MustCompile(`\bgit (?:config|fetch|log|remote|repack|submodule) `)

// These are the reasons for which a submodule is skipped.
const (
	SubmoduleNotCheckedOut = "the submodule is not checked out; run git submodule update --init --recursive --checkout, and scan again"
	SubmodulesUnknown      = "the repository refers to submodules, but has no full checkout; scan a clone from git clone --recurse-submodules"
)

// InRepository makes the git commands in a reason act on the repository in dir, which is a checkout or a
// git directory. It uses -C, because --git-dir would turn off git's check of the repository's owner.
func InRepository(dir, reason string) string {
	dir = filepath.Clean(dir)
	if filepath.Base(dir) == ".git" { // a remote's relative URL starts at the checkout
		dir = filepath.Dir(dir)
	}
	if dir == "." {
		return reason
	}
	return repositoryCommand.ReplaceAllStringFunc(reason, func(command string) string {
		return "git -C " + shell.Quote(dir) + strings.TrimPrefix(command, "git")
	})
}

// InArchive replaces the remedy of a reason, because no git command can act on a repository in an archive.
func InArchive(reason string) string {
	cause, _, _ := strings.Cut(reason, "; ")
	return cause + "; unpack the repository, fetch the full history, and scan its directory"
}
