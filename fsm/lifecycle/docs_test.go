package lifecycle

//go:generate go test -run TestStateTableInDocs -update-docs .

import (
	"flag"
	"os"
	"strings"
	"testing"
)

var updateDocs = flag.Bool("update-docs", false, "write the state table into docs/key-lifecycle.md")

// stateTable renders the transitions: a row per state, a column per verb.
func stateTable() string {
	var b strings.Builder
	b.WriteString("| state |")
	for _, v := range Verbs {
		b.WriteString(" " + v.String() + " |")
	}
	b.WriteString("\n|---|" + strings.Repeat("---|", len(Verbs)) + "\n")
	for _, s := range States {
		b.WriteString("| **" + s.String() + "** |")
		for _, v := range Verbs {
			cell := "-"
			if v == Resume && s == Suspended {
				cell = "as before"
			} else if next, ok := Next(s, v, 0); ok {
				cell = next.String()
			}
			b.WriteString(" " + cell + " |")
		}
		b.WriteString("\n")
	}
	return b.String()
}

// TestStateTableInDocs keeps the table in docs/key-lifecycle.md the one in the code.
func TestStateTableInDocs(t *testing.T) {
	const file, begin, end = "../../docs/key-lifecycle.md", "<!-- state table: generated, see fsm/lifecycle/docs_test.go -->\n", "<!-- end of state table -->"
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok := strings.Cut(string(text), begin)
	table, after, ok2 := strings.Cut(rest, end)
	if !ok || !ok2 {
		t.Fatalf("%s has no markers for the state table", file)
	}
	want := stateTable()
	if table == want {
		return
	}
	if !*updateDocs {
		t.Fatalf("the state table in %s is not the one in the code; run go generate ./fsm/lifecycle", file)
	}
	if err := os.WriteFile(file, []byte(before+begin+want+end+after), 0o644); err != nil {
		t.Fatal(err)
	}
}
