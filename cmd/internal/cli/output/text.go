package output

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// hidden reports whether a terminal would not show a character although it changes the text:
// control characters, line separators, and marks that change the writing direction.
func hidden(r rune) bool {
	return r < 0x20 && r != '\n' && r != '\t' || r >= 0x7f && r < 0xa0 || r >= 0x2028 && r <= 0x202e || r >= 0x2066 && r <= 0x2069
}

// Sanitize removes hidden characters from text that others wrote, so that it cannot control the
// terminal.
func Sanitize(s string) string {
	return strings.Map(func(r rune) rune {
		if hidden(r) {
			return utf8.RuneError
		}
		return r
	}, s)
}

// OrDash returns s, or a dash if s is empty.
func OrDash(s string) string { return cmp.Or(s, "-") }

// Cell formats a value of a policy or of the settings in one line.
func Cell(x any) string {
	switch x := x.(type) {
	case nil:
		return "-"
	case []any:
		var parts []string
		for _, e := range x {
			parts = append(parts, Cell(e))
		}
		return OrDash(strings.Join(parts, ", "))
	case map[string]any: // an approval rule, a webhook, or the settings for backups
		if x["recipients"] != nil {
			b := new(lifecycle.Backup)
			every, keep := b.Terms()
			return fmt.Sprintf("every %v, kept for %v, for %s", cmp.Or(x["every"], any(every)), cmp.Or(x["keep"], any(keep)), Cell(x["recipients"]))
		}
		if x["url"] != nil {
			text := fmt.Sprintf("%v is told of %s at %v", x["name"], Cell(x["kinds"]), x["url"])
			for _, name := range []string{"format", "owners", "notice"} {
				if x[name] != nil {
					text += fmt.Sprintf(" (%s: %s)", name, Cell(x[name]))
				}
			}
			return text
		}
		return fmt.Sprintf("%v needs %v of %s", x["verb"], x["needs"], Cell(x["approvers"]))
	case string:
		return OrDash(x)
	}
	return fmt.Sprint(x)
}

// SortedKeys returns the keys of m in order.
func SortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
