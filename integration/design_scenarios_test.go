//go:build extended

package integration

import (
	"os"
	"strings"
	"testing"
)

// TestDesignScenarios checks that the scenarios named in DESIGN.md exist.
func TestDesignScenarios(t *testing.T) {
	text, err := os.ReadFile("DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}
	played := map[string]bool{}
	for _, s := range scenarios {
		played[s.name] = true
	}
	_, table, _ := strings.Cut(string(text), "## Which test shows what")
	table, _, _ = strings.Cut(table, "\n## ")
	found := quoted.FindAllStringSubmatch(table, -1)
	for _, m := range found {
		if !played[m[1]] {
			t.Errorf("DESIGN.md names the scenario %q, and nobody plays it", m[1])
		}
	}
	if len(found) < 20 {
		t.Errorf("only %d scenarios are named: the table was not found", len(found))
	}
}
