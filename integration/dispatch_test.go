package integration

import (
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// allowedDispatchers are the declarations that may name three or more command kinds, with the reasons.
var allowedDispatchers = map[string]string{
	"fsm/command.registry":   "the decoder needs every kind, and one list shows which numbers are taken",
	"authority/access.Table": "it is the one list of operations, including those without a command",

	"(*authority.Service).proposeIssuances": "it merges the three issuance commands into one entry, and sees no other",
	"(authority.issuancePart).bytes":        "it estimates the sizes of the same three commands",
}

// TestCommandsAreDeclaredOnce finds tables and switches over command kinds. A forgotten case in one
// compiles, and often means that a check is skipped.
func TestCommandsAreDeclaredOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("type-checks many packages: make test-servers runs it")
	}
	t.Parallel()
	found := map[string]bool{}
	for _, p := range load(t, "..", false, "./authority/...", "./client/...", "./cluster/...", "./cmd/...", "./fsm/...", "./transport/...") {
		if strings.HasSuffix(p.Name, "test") {
			continue // test support
		}
		for name, kinds := range dispatchers(p) {
			name = strings.Replace(name, modulePath+"/", "", 1)
			found[name] = true
			if allowedDispatchers[name] == "" {
				t.Errorf("%s distinguishes the commands %v: declare the fact beside each command, see CONTRIBUTING.md", name, kinds)
			}
		}
	}
	for name := range allowedDispatchers {
		if !found[name] {
			t.Errorf("%s no longer lists commands: remove it from allowedDispatchers", name)
		}
	}
}

// dispatchers returns the functions and variables of a package that distinguish three or more kinds.
func dispatchers(p *packages.Package) map[string][]string {
	found := map[string][]string{}
	check := func(name string, n ast.Node) {
		if kinds := distinguishedKinds(p.TypesInfo, n); len(kinds) >= 3 {
			found[name] = kinds
		}
	}
	for _, file := range p.Syntax {
		for _, decl := range file.Decls {
			switch decl := decl.(type) {
			case *ast.FuncDecl:
				check(p.TypesInfo.Defs[decl.Name].(*types.Func).FullName(), decl)
			case *ast.GenDecl:
				for _, spec := range decl.Specs {
					if spec, ok := spec.(*ast.ValueSpec); ok {
						check(p.PkgPath+"."+spec.Names[0].Name, spec)
					}
				}
			}
		}
	}
	return found
}

// distinguishedKinds returns the kinds in cases, literals, comparisons and type assertions below root.
func distinguishedKinds(info *types.Info, root ast.Node) []string {
	kinds := map[string]bool{}
	ast.Inspect(root, func(n ast.Node) bool {
		var operands []ast.Expr
		switch n := n.(type) {
		case *ast.CaseClause:
			operands = n.List
		case *ast.CompositeLit:
			operands = n.Elts
		case *ast.KeyValueExpr:
			operands = []ast.Expr{n.Key, n.Value}
		case *ast.TypeAssertExpr:
			operands = []ast.Expr{n.Type}
		case *ast.BinaryExpr:
			if n.Op == token.EQL || n.Op == token.NEQ {
				operands = []ast.Expr{n.X, n.Y}
			}
		}
		for _, e := range operands {
			if kind := kindNamedBy(info, e); kind != "" {
				kinds[kind] = true
			}
		}
		return true
	})
	return slices.Sorted(maps.Keys(kinds))
}

// kindNamedBy returns the name of the command if e is its Kind constant or its type, or else "".
func kindNamedBy(info *types.Info, e ast.Expr) string {
	if star, ok := e.(*ast.StarExpr); ok {
		e = star.X
	}
	if selector, ok := e.(*ast.SelectorExpr); ok {
		e = selector.Sel
	}
	id, _ := e.(*ast.Ident)
	object := info.Uses[id]
	if object == nil || object.Pkg() == nil || object.Pkg().Path() != modulePath+"/fsm/command" {
		return ""
	}
	switch object.(type) {
	case *types.Const:
		if name, ok := strings.CutPrefix(object.Name(), "Kind"); ok {
			return name
		}
	case *types.TypeName:
		if object.Pkg().Scope().Lookup("Kind"+object.Name()) != nil {
			return object.Name()
		}
	}
	return ""
}
