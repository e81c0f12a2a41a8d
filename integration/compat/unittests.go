package main

import (
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
)

// A testID identifies a declaration in a package's test files, or a golden file. It omits the name of a
// Go file, so that moving a test within its package changes nothing.
type testID string

// testSources has the lines of each test, without indentation, blank lines and comment lines.
type testSources map[testID][]string

// listChangedTests prints the release's tests, helpers and tables that the checkout has edited or removed.
// It includes those that only gained lines, because a new setup step can hide a break too.
func listChangedTests(ctx context.Context, w workspace, commit string) error {
	var sources []testSources
	for _, side := range []struct{ dir, filter string }{{w.path("release"), "MD"}, {".", "MA"}} {
		names, err := output(ctx, ".", "git", "diff", "--name-only", "--no-renames", "--diff-filter="+side.filter, commit, "--", "*_test.go", "*.golden")
		if err != nil {
			return err
		}
		tests, err := readTests(os.DirFS(side.dir), strings.Fields(names))
		if err != nil {
			return err
		}
		sources = append(sources, tests)
	}
	_, err := io.WriteString(os.Stdout, changedTests(sources[0], sources[1]))
	return err
}

func readTests(root fs.FS, names []string) (testSources, error) {
	tests := testSources{}
	for _, name := range names {
		source, err := fs.ReadFile(root, name)
		if err != nil {
			return nil, err
		}
		if path.Ext(name) != ".go" {
			tests.add(testID(name), source)
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			var ident *ast.Ident
			switch n := n.(type) {
			case *ast.FuncDecl:
				ident = n.Name
			case *ast.ValueSpec:
				ident = n.Names[0]
			default:
				return true
			}
			tests.add(testID(path.Dir(name)+"."+ident.Name), source[n.Pos()-file.FileStart:n.End()-file.FileStart])
			return false
		})
	}
	return tests, nil
}

func (s testSources) add(id testID, source []byte) {
	for line := range strings.Lines(string(source)) {
		line = strings.Join(strings.Fields(line), " ")
		if line != "" && !strings.HasPrefix(line, "//") {
			s[id] = append(s[id], line)
		}
	}
}

func changedTests(released, current testSources) string {
	var b strings.Builder
	for _, id := range slices.Sorted(maps.Keys(released)) {
		before, after := released[id], current[id]
		switch {
		case after == nil:
			fmt.Fprintf(&b, "removed: %s\n", id)
		case !slices.Equal(before, after):
			fmt.Fprintf(&b, "changed: %s\n", id)
			for _, line := range subtractLines(before, after) {
				fmt.Fprintf(&b, "\t- %s\n", line)
			}
			for _, line := range subtractLines(after, before) {
				fmt.Fprintf(&b, "\t+ %s\n", line)
			}
		}
	}
	return b.String()
}

// subtractLines returns lines without one occurrence of each of others.
func subtractLines(lines, others []string) (rest []string) {
	counts := map[string]int{}
	for _, line := range others {
		counts[line]++
	}
	for _, line := range lines {
		counts[line]--
		if counts[line] < 0 {
			rest = append(rest, line)
		}
	}
	return rest
}
