// Lintstyle reports two dense patterns in new Go code, for which golangci-lint has no rule:
//
//	if x = y; unrelated {   // an assignment that the condition does not test
//	a && b || c             // && within || without parentheses
//
// Usage:
//
//	git diff --unified=0 --no-prefix BASE | lintstyle [UNTRACKED FILE]...
//
// It checks the lines that the diff adds, and all lines of the given files. It prints findings in
// golangci-lint's format, and leaves it to lint-moved.awk to fail for them.
package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"math"
	"os"
	"regexp"
	"slices"
	"strings"
)

const (
	untestedAssignment = "the condition does not test this assignment: move it to its own line (ifassign)"
	mixedOperators     = "&& is mixed with ||: add parentheses, or name each half (andor)"
)

func main() {
	if err := run(os.Stdin, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "lintstyle:", err)
		os.Exit(1)
	}
}

func run(diff io.Reader, untracked []string, out io.Writer) error {
	added, err := addedLines(diff)
	if err != nil {
		return fmt.Errorf("read the diff: %w", err)
	}
	for _, name := range untracked {
		added[name] = []lineRange{{first: 1, count: math.MaxInt}}
	}
	for _, name := range slices.Sorted(maps.Keys(added)) {
		findings, err := checkFile(name)
		if err != nil {
			return err
		}
		for _, line := range slices.Sorted(maps.Keys(findings)) {
			if !slices.ContainsFunc(added[name], func(r lineRange) bool { return r.contains(line) }) {
				continue
			}
			if _, err := fmt.Fprintf(out, "%s:%d: %s\n", name, line, findings[line]); err != nil {
				return err
			}
		}
	}
	return nil
}

type lineRange struct{ first, count int }

func (r lineRange) contains(line int) bool { return line >= r.first && line-r.first < r.count }

var hunkHeader = regexp.MustCompile(`^@@ -\S+ \+(\d+)(?:,(\d+))? @@`)

// addedLines returns the lines that a diff without context adds to each file.
func addedLines(diff io.Reader) (map[string][]lineRange, error) {
	text, err := io.ReadAll(diff)
	if err != nil {
		return nil, err
	}
	added := map[string][]lineRange{}
	var file string
	for line := range strings.Lines(string(text)) {
		if name, ok := strings.CutPrefix(line, "+++ "); ok {
			file = strings.TrimSpace(name)
		}
		hunk := hunkHeader.FindStringSubmatch(line)
		if hunk == nil {
			continue
		}
		var r lineRange
		if _, err := fmt.Sscan(hunk[1]+" "+cmp.Or(hunk[2], "1"), &r.first, &r.count); err != nil {
			return nil, err
		}
		if r.count > 0 {
			added[file] = append(added[file], r)
		}
	}
	return added, nil
}

// checkFile returns the findings by line. A line has at most one, because lint-moved.awk excuses
// only one finding for each moved line.
func checkFile(name string) (map[int]string, error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	findings := map[int]string{}
	report := func(pos token.Pos, message string) { findings[files.Position(pos).Line] = message }
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.IfStmt:
			if targets := assigned(node.Init); len(targets) > 0 && !mentionsAny(node.Cond, targets) {
				report(node.Pos(), untestedAssignment)
			}
		case *ast.BinaryExpr:
			if node.Op != token.LOR {
				continue
			}
			for _, operand := range []ast.Expr{node.X, node.Y} {
				if and, ok := operand.(*ast.BinaryExpr); ok && and.Op == token.LAND {
					// The operators can be on different lines, and either may be the new one.
					report(node.OpPos, mixedOperators)
					report(and.OpPos, mixedOperators)
				}
			}
		}
	}
	return findings, nil
}

// assigned returns what a statement assigns to. It ignores a declaration, which limits a variable's
// scope and has no effect after the if statement.
func assigned(stmt ast.Stmt) []ast.Expr {
	switch stmt := stmt.(type) {
	case *ast.IncDecStmt:
		return []ast.Expr{stmt.X}
	case *ast.AssignStmt:
		if stmt.Tok != token.DEFINE {
			return stmt.Lhs
		}
	}
	return nil
}

// mentionsAny reports whether cond contains one of the targets.
func mentionsAny(cond ast.Expr, targets []ast.Expr) bool {
	fields := map[ast.Expr]bool{} // the x of s.x is not the variable x
	for node := range ast.Preorder(cond) {
		expr, ok := node.(ast.Expr)
		if !ok || fields[expr] {
			continue
		}
		if selector, ok := expr.(*ast.SelectorExpr); ok {
			fields[selector.Sel] = true
		}
		for _, target := range targets {
			if types.ExprString(target) == types.ExprString(expr) {
				return true
			}
		}
	}
	return false
}
