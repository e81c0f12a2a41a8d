package integration

import (
	"go/types"
	"slices"
	"strings"
	"testing"
)

// TestOnlyStateReadsCALinks keeps other packages from walking a subset of the CA graph.
func TestOnlyStateReadsCALinks(t *testing.T) {
	if testing.Short() {
		t.Skip("type-checks many packages: make test-servers runs it")
	}
	t.Parallel()
	links := map[string][]string{
		modulePath + "/fsm/lifecycle.CACert": {"ParentKID", "Anchor", "Cross", "Replaced", "FormerBindings"},
		modulePath + "/fsm/lifecycle.Issuer": {"FormerParents", "ExternalCerts"},
	}
	for _, p := range load(t, "..", false, "./authority/...", "./transport/...", "./cmd/daemon", "./cmd/internal/est", "./cmd/internal/vault") {
		for expr, selection := range p.TypesInfo.Selections {
			row := strings.TrimPrefix(selection.Recv().String(), "*")
			if selection.Kind() == types.FieldVal && slices.Contains(links[row], expr.Sel.Name) {
				t.Errorf("%s: reads %s: use View.CALinks or View.CurrentLink", p.Fset.Position(expr.Pos()), expr.Sel.Name)
			}
		}
	}
}
