package access

import (
	"cmp"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/permission"
)

// declared is a row of the page that fsm/state generates from its declarations.
type declared struct {
	permission permission.Verb
	approvals  []permission.Verb
}

func quotedVerbs(cell string) (verbs []permission.Verb) {
	for i, part := range strings.Split(cell, "`") {
		if i%2 == 1 {
			verbs = append(verbs, permission.Verb(part))
		}
	}
	return verbs
}

func readDeclarations(t *testing.T) map[string]declared {
	page, err := os.ReadFile("../../fsm/AUTHORIZATION.md")
	if err != nil {
		t.Fatal(err)
	}
	byName := map[string]declared{}
	commands, _, _ := strings.Cut(string(page), "## Fields")
	for line := range strings.Lines(commands) {
		if cells := strings.Split(line, "|"); strings.HasPrefix(line, "| `") {
			byName[strings.Trim(cells[1], " `")] = declared{permission: cmp.Or(quotedVerbs(cells[3])...), approvals: quotedVerbs(cells[5])}
		}
	}
	return byName
}

// The leader checks Table, and Apply checks its own declarations because it distrusts the leader. If
// they differ, Apply reports an honest leader's entry as an attack, or accepts too much.
func TestTableAgreesWithApply(t *testing.T) {
	declarations := readDeclarations(t)
	for n := range 1 << 16 {
		kind := command.Kind(n)
		if command.New(kind) == nil {
			continue
		}
		d, ok := declarations[kind.String()]
		if !ok {
			t.Errorf("AUTHORIZATION.md has no row for %s: run make reference", kind)
		}
		found := false
		for _, r := range Table {
			if r.Kind != kind || r.Route == "" {
				continue
			}
			grantsNothing := r.Route == "login" || r.Route == "auth.session" || r.Route == "node.demote" // the caller's own token, or a demotion
			if r.Governed != (len(d.approvals) > 0 && !grantsNothing) {
				t.Errorf("route %s has Governed = %t, but the approval verbs of %s are %v", r.Route, r.Governed, kind, d.approvals)
			} else if rule := cmp.Or(r.Rule, r.Right); r.Governed && !slices.Contains(d.approvals, rule) {
				t.Errorf("route %s is governed by %s, but the approval verbs of %s are %v", r.Route, rule, kind, d.approvals)
			}
			createsToken := kind == command.KindAddToken || kind == command.KindEnrolConsumer
			ownToken := createsToken && (r.Right == "" || r.Right == permission.TokenSelf) // Apply requires TokenSelf too
			found = found || r.Right == d.permission || (ownToken && d.permission == permission.TokenSelf)
			if d.permission != "" && r.Right != d.permission && !ownToken {
				t.Errorf("route %s requires %q, but Apply requires %q for %s", r.Route, r.Right, d.permission, kind)
			}
		}
		if d.permission != "" && !found {
			t.Errorf("no route of Table requires %s for %s", d.permission, kind)
		}
	}
}
