package integration

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	testName = regexp.MustCompile("`(Test[A-Za-z0-9]+)")
	fileName = regexp.MustCompile("`([a-z_/0-9]+\\.go)`")
	quoted   = regexp.MustCompile(`"([^"]+)"\*?`)
	function = regexp.MustCompile("`([a-z]+(?:\\.[A-Za-z]+){1,2})`")
)

// TestDesigns: the tests and files that a DESIGN.md names exist.
func TestDesigns(t *testing.T) {
	tests, files, designs := tree(t)
	if len(designs) < 8 {
		t.Fatalf("only %v were found", designs)
	}
	for _, design := range designs {
		text, err := os.ReadFile(design)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range testName.FindAllStringSubmatch(string(text), -1) {
			if !tests[m[1]] {
				t.Errorf("%s names %s, and there is no such test", design, m[1])
			}
		}
		for _, m := range fileName.FindAllStringSubmatch(string(text), -1) {
			if !named(files, filepath.Dir(design), m[1]) {
				t.Errorf("%s names %s, and there is no such file", design, m[1])
			}
		}
	}
	pathsInDesign(t, files)
}

// pathsInDesign: the functions that lead from a command to the state exist.
func pathsInDesign(t *testing.T, files []string) {
	t.Helper()
	text, err := os.ReadFile("../cmd/DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}
	known := functions(t, files)
	_, paths, _ := strings.Cut(string(text), "## From a command to the state")
	paths, _, _ = strings.Cut(paths, "\n## ")
	found := function.FindAllStringSubmatch(paths, -1)
	for _, m := range found {
		if !known[m[1]] {
			t.Errorf("cmd/DESIGN.md names %s, and there is no such function", m[1])
		}
	}
	if len(found) < 30 {
		t.Errorf("only %d functions are named: the paths were not found", len(found))
	}
}

// functions lists the functions outside tests, as package.Type.function or package.function.
func functions(t *testing.T, files []string) map[string]bool {
	t.Helper()
	known := map[string]bool{}
	for _, path := range files {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range f.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			name := f.Name.Name + "."
			if fn.Recv != nil {
				receiver := fn.Recv.List[0].Type
				if p, ok := receiver.(*ast.StarExpr); ok {
					receiver = p.X
				}
				if id, ok := receiver.(*ast.Ident); ok {
					name += id.Name + "."
				}
			}
			known[name+fn.Name.Name] = true
		}
	}
	return known
}

// named reports whether a file below dir, or from the top of the tree, ends in name.
func named(files []string, dir, name string) bool {
	for _, f := range files {
		if strings.HasSuffix(f, "/"+name) && (strings.HasPrefix(f, dir+"/") || f == "../"+name) {
			return true
		}
	}
	return false
}

// tree lists the test functions, the Go files and the DESIGN.md files of the module.
func tree(t *testing.T) (tests map[string]bool, files, designs []string) {
	t.Helper()
	tests = map[string]bool{}
	err := filepath.WalkDir("..", func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil || e.IsDir():
			return err
		case e.Name() == "DESIGN.md":
			designs = append(designs, path)
		case strings.HasSuffix(path, ".go"):
			files = append(files, path)
		}
		if !strings.HasSuffix(path, "_test.go") {
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, d := range f.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv == nil {
				tests[fn.Name.Name] = true
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return tests, files, designs
}
