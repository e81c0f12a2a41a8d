package cmdutil

import (
	"slices"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

// Warn prints what a result does not cover. Like Notef, it is silent with -o json or yaml, so the
// result must contain the warnings too.
func (s *Session) Warn(warnings []string) {
	if s.Format != output.FormatJSON && s.Format != output.FormatYAML {
		s.WarnAlways(warnings)
	}
}

// WarnAlways is Warn for output that cannot contain warnings, such as JSON Lines.
func (s *Session) WarnAlways(warnings []string) {
	for _, w := range warnings {
		s.printNote(output.Warning, w)
	}
}

// MergeWarnings appends the elements of more that warnings does not contain.
func MergeWarnings(warnings, more []string) []string {
	for _, w := range more {
		if !slices.Contains(warnings, w) {
			warnings = append(warnings, w)
		}
	}
	return warnings
}

// MoreResults returns the warning for a page that is not the last.
func MoreResults(next wire.Text) string {
	return "more results are available: --cursor " + shell.Quote(next)
}

// KeyIsMissing reports whether the cluster confirms that no key has this name. It is for warnings
// about typos, so it waits only briefly, and ignores other errors.
func (s *Session) KeyIsMissing(name string) bool {
	_, err := Call(s, WithArg((*client.Client).Key, name), client.Patience(time.Second))
	return wire.CodeOf(err) == wire.KeyNotFound
}
