//go:build !clientonly && !windows

package main

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/buildversion"
)

const (
	manualIndex = "../../docs/README.md"
	upgradePage = "../../docs/operations/upgrading.md"
)

func readPage(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// pageMention matches the path of a page as messages, units and scripts write it, with or without docs/.
var pageMention = regexp.MustCompile(`\b(?:docs/|((?:guides|operations|reference)/))([a-z-]+\.md)(?:#([a-z0-9_-]+))?`)

// TestMentionedPagesExist checks the pages and headings that the program, the alerts and the
// packages send people to. TestLinks checks the links between pages.
func TestMentionedPagesExist(t *testing.T) {
	mentions := 0
	err := filepath.WalkDir("../..", func(path string, entry fs.DirEntry, err error) error {
		name := entry.Name()
		switch {
		case err != nil:
			return err
		case entry.IsDir() && path != "../.." && (strings.HasPrefix(name, ".") || slices.Contains([]string{"bin", "dist", "node_modules"}, name)):
			return fs.SkipDir
		case !entry.Type().IsRegular():
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil || !bytes.Contains(text, []byte(".md")) || bytes.IndexByte(text, 0) >= 0 {
			return err
		}
		for _, match := range pageMention.FindAllStringSubmatch(string(text), -1) {
			mentions++
			mention, heading := match[0], match[3]
			page, err := os.ReadFile("../../docs/" + match[1] + match[2])
			if err != nil {
				t.Errorf("%s mentions %s, which does not exist", path, mention)
			} else if heading != "" && !hasHeading(string(page), heading) {
				t.Errorf("%s mentions %s, and there is no such heading", path, mention)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if mentions < 50 {
		t.Errorf("only %d mentions were found: the search is broken", mentions)
	}
}

func TestIndexListsEveryPage(t *testing.T) {
	index := readPage(t, manualIndex)
	for _, path := range manualPages(t) {
		page, inDocs := strings.CutPrefix(path, "../../docs/")
		if inDocs && path != manualIndex && !strings.Contains(index, "]("+page+"): ") {
			t.Errorf("docs/README.md has no line for %s", page)
		}
	}
}

func TestGuidesEndWithLimits(t *testing.T) {
	guides, err := filepath.Glob("../../docs/guides/*.md")
	if err != nil || len(guides) == 0 {
		t.Fatalf("no guides: %v", err)
	}
	for _, path := range guides {
		sections := strings.Split(readPage(t, path), "\n## ")
		if title, _, _ := strings.Cut(sections[len(sections)-1], "\n"); title != "Limits" {
			t.Errorf("%s ends with the section %q, not with its limits", path, title)
		}
	}
}

// TestOnlyUpgradePageHasHistory looks for the commits and the state formats of releases on other pages.
func TestOnlyUpgradePageHasHistory(t *testing.T) {
	var commits []string
	for _, row := range regexp.MustCompile(`(?m)^\| [0-9.]+ \| ([0-9a-f]+) \|`).FindAllStringSubmatch(readPage(t, upgradePage), -1) {
		commits = append(commits, row[1])
	}
	if len(commits) < 6 {
		t.Fatalf("the upgrade page lists only the commits %q", commits)
	}
	history := regexp.MustCompile(`\bformats?\s+[3-9]\b|` + strings.Join(commits, "|"))
	for _, path := range manualPages(t) {
		if found := history.FindString(readPage(t, path)); found != "" && path != upgradePage {
			t.Errorf("%s mentions %q: only the upgrade page describes earlier releases", path, found)
		}
	}
}

func TestUpgradePageListsThisRelease(t *testing.T) {
	source := buildversion.Source()
	if !strings.Contains(readPage(t, upgradePage), "\n| "+source+" |") {
		t.Errorf("the upgrade page's table of releases has no row for %s", source)
	}
}
