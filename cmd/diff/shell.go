package diff

import (
	"strings"
	"unicode/utf8"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
)

// typed returns the command line of a POSIX shell that runs this program with the words.
func typed(words ...string) string { return "chancery " + quote(words) }

// fed returns a command line that gives the lines to the command as its input. printf is part
// of the shell, so the lines are in no list of processes.
func fed(lines []string, words ...string) string {
	format := `printf '%s\n' `
	if len(lines) == 1 {
		format = "printf %s "
	}
	return format + quote(lines) + " | " + typed(words...)
}

func quote(words []string) string {
	quoted := make([]string, len(words))
	for i, w := range words {
		quoted[i] = shell.Quote(visible(w))
	}
	return strings.Join(quoted, " ")
}

// visible replaces each character that a terminal does not show by U+FFFD, which every command
// refuses: a line that looks harmless does nothing else.
func visible(s string) string {
	return strings.Map(func(r rune) rune {
		if !lifecycle.Printable(string(r)) {
			return utf8.RuneError
		}
		return r
	}, s)
}
