package gitrepo

import (
	"path/filepath"
	"slices"
	"strings"
)

const noRemote = "history was fetched from a repository that is not a remote, so branches may be missing; " +
	"run git remote add origin URL && git fetch --tags origin with its URL, and scan again"

// hasWorkingTree reports whether the settings are those of a repository that is not bare.
func hasWorkingTree(settings []setting) bool {
	bare := false
	for _, s := range settings {
		if s.section == "core" && s.key == "bare" {
			bare = slices.Contains([]string{"true", "yes", "on", "1"}, strings.ToLower(s.value))
		}
	}
	return !bare
}

// hasFetched reports whether a git directory has traces of a clone, fetch or pull from another repository.
func hasFetched(dir string) bool {
	lastFetch, _ := readFile(filepath.Join(dir, "FETCH_HEAD")) // the scan lists what is unreadable
	for line := range strings.Lines(lastFetch) {
		if !strings.HasSuffix(line, " of .\n") && !strings.HasSuffix(line, "\t.\n") {
			return true
		}
	}
	log, _ := readFile(filepath.Join(dir, "logs", "HEAD"))
	for line := range strings.Lines(log) {
		_, message, _ := strings.Cut(strings.TrimSpace(line), "\t")
		command, _, _ := strings.Cut(message, ": ")
		words := strings.Fields(command)
		pulls := len(words) > 0 && words[0] == "pull" && !slices.Contains(words, ".")
		if pulls || command == "clone" || command == "initial pull" {
			return true
		}
	}
	return false
}
