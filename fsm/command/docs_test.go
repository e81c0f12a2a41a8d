package command

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"
)

// The descriptions are written by hand, because doc comments assume that the reader knows the code.
func TestCommandTableInDocs(t *testing.T) {
	const file = "../../fsm/FORMATS.md"
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var got, want []string
	for _, row := range regexp.MustCompile("(?m)^\\| (\\d+ \\| `[A-Z]\\w+`) \\| \\S").FindAllSubmatch(text, -1) {
		got = append(got, string(row[1]))
	}
	for _, k := range kinds() {
		want = append(want, fmt.Sprintf("%d | `%s`", k, k))
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s lists the commands\n%q\nwant\n%q", file, got, want)
	}
}
