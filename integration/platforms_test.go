//go:build extended

package integration

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// TestPlatforms type-checks the source for every platform we promise, without cgo: servers
// and clients for Linux and macOS, the client commands for Windows. Compiling it for each
// (`make cross`) takes minutes on a new machine, and finds the same errors.
func TestPlatforms(t *testing.T) {
	t.Parallel()
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	for _, build := range []struct{ platform, module, pattern string }{
		{"linux/amd64", "..", "./..."},
		{"linux/arm64", "..", "./..."},
		{"darwin/arm64", "..", "./..."},
		{"windows/amd64", "..", "./cmd/chancery"},
		{"linux/amd64", "../cmd/chancery-issuer", "./..."}, // a separate module that uses the SDK
	} {
		platform := build.platform
		system, processor, _ := strings.Cut(platform, "/")
		loaded, err := packages.Load(&packages.Config{
			// With NeedDeps everything comes from source, and nothing is compiled.
			Mode: packages.NeedName | packages.NeedFiles | packages.NeedCompiledGoFiles | packages.NeedImports | packages.NeedDeps | packages.NeedTypes | packages.NeedSyntax | packages.NeedTypesSizes | packages.NeedModule,
			Dir:  build.module, Env: append(os.Environ(), "GOOS="+system, "GOARCH="+processor, "CGO_ENABLED=0"),
			ParseFile: parseBodiesUnder(root),
		}, build.pattern)
		if err != nil {
			t.Fatal(err)
		}
		if len(loaded) == 0 {
			t.Errorf("%s: no packages", platform)
		}
		for _, p := range loaded {
			for _, e := range p.Errors {
				t.Errorf("%s: %v", platform, e)
			}
		}
	}
}

// parseBodiesUnder returns a parser that drops the function bodies of dependencies outside root.
// Checking those takes most of the time, and the test ignores their errors.
func parseBodiesUnder(root string) func(*token.FileSet, string, []byte) (*ast.File, error) {
	return func(files *token.FileSet, name string, src []byte) (*ast.File, error) {
		file, err := parser.ParseFile(files, name, src, parser.SkipObjectResolution)
		if err != nil || strings.HasPrefix(name, root+string(filepath.Separator)) {
			return file, err
		}
		for _, decl := range file.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && fn.Body != nil {
				fn.Body.List = nil
			}
		}
		return file, nil
	}
}
