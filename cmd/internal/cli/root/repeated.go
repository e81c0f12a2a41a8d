package root

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// value returns the flag's value. A flag that takes none is "true".
func (p pending) value() string {
	if len(p.words) > 1 {
		return p.words[1]
	}
	if _, value, found := strings.Cut(p.words[0], "="); found {
		return value
	}
	return "true"
}

// flagWords returns the words that urfave/cli gets for the given flags. It refuses two different values
// for a flag that takes one, because urfave/cli would silently use the last.
func flagWords(given []pending, declared []cmdutil.Flag) ([]string, error) {
	var kept []pending
	spelling := map[*cmdutil.Flag]string{}
	for _, next := range given {
		f := cmdutil.FindFlag(declared, next.name)
		if f.IsRepeatable() {
			// urfave/cli refuses a flag that is used under two of its names.
			if spelling[f] == "" {
				spelling[f] = next.name
			}
			next.words = []string{"--" + spelling[f] + "=" + next.value()}
			kept = append(kept, next)
			continue
		}
		i := slices.IndexFunc(kept, func(other pending) bool { return cmdutil.FindFlag(declared, other.name) == f })
		switch {
		case i < 0:
			kept = append(kept, next)
		case next.overrides && !kept[i].overrides:
			kept[i] = next
		case !f.SameValue(kept[i].value(), next.value()):
			return nil, &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{
				Code:    "usage",
				Message: fmt.Sprintf("--%s takes one value, but got both %.80q and %.80q", f.Names()[0], kept[i].value(), next.value()),
				Hint:    "remove one of them, or run the command once for each",
				Exit:    cmdutil.ExitUsage,
			}}
		}
	}
	var words []string
	for _, p := range kept {
		words = append(words, p.words...)
	}
	return words, nil
}
