package integration

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const cliDir = "cmd/internal/cli"

// cliArrows returns the import rules of the command line, for every command package on disk.
func cliArrows(t *testing.T) []forbidden {
	t.Helper()
	const prefix = "./" + cliDir + "/"
	rule := func(pkg, why string, allowed ...string) forbidden {
		f := forbidden{
			from:  []string{cliDir + "/" + pkg},
			to:    []string{"./" + cliDir},
			tests: []string{prefix + pkg, prefix + "clitest", prefix + "root"},
			why:   why,
		}
		for _, name := range allowed {
			f.allow = append(f.allow, prefix+name)
		}
		return f
	}
	const layered = "imports run one way: root, the command packages, operation, cmdutil, output"
	rules := []forbidden{
		rule("output", layered),
		rule("cmdutil", layered, "output"),
		rule("custody", layered, "cmdutil", "output"),
		rule("crlupdate", layered, "cmdutil", "output"),
		rule("operation", layered, "cmdutil", "output"),
	}
	dirs, err := filepath.Glob("../" + cliDir + "/*cmd")
	if err != nil || len(dirs) == 0 {
		t.Fatalf("no command packages in %s: %v", cliDir, err)
	}
	for _, dir := range dirs {
		const why = "command packages are independent; move shared code to a lower layer"
		rules = append(rules, rule(filepath.Base(dir), why, "crlupdate", "custody", "operation", "cmdutil", "output"))
	}
	return rules
}

// checkMainSize keeps commands out of package main.
func checkMainSize(t *testing.T) {
	t.Helper()
	const maxLines = 60
	files, err := filepath.Glob("../cmd/chancery/*.go")
	if err != nil || len(files) == 0 {
		t.Fatalf("no files in cmd/chancery: %v", err)
	}
	lines := 0
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		lines += bytes.Count(source, []byte("\n"))
	}
	if lines > maxLines {
		t.Errorf("cmd/chancery has %d lines, want at most %d: put commands in %s", lines, maxLines, cliDir)
	}
}
