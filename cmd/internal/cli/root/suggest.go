package root

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// synonyms groups the verbs that Chancery and other tools use for similar actions. They are
// suggested and never run, because "delete" could mean revoke or destroy.
var synonyms = [][]string{
	{"list", "ls"},
	{"show", "get", "inspect", "describe", "view", "info", "read"},
	{"remove", "revoke", "destroy", "drop", "retire", "withdraw", "delete", "del", "rm"},
	{"create", "add", "register", "issue", "new", "generate"},
	{"set", "edit", "update"},
}

// suggestCommand returns a "did you mean" suffix for an unknown word after parent, or "".
// rest holds the words that follow it.
func suggestCommand(parent *cmdutil.Command, word string, rest []string) string {
	if found := similarCommands(parent, word); len(found) > 0 {
		return ": did you mean " + strings.Join(found, " or ") + "?"
	}
	// kubectl puts the verb first, as in "get keys". Without a noun, assume keys, unless only
	// certificates have the verb.
	nouns := []string{"key"}
	if hasVerb(parent, "cert", word) && !hasVerb(parent, "key", word) {
		nouns = []string{"cert"}
	}
	if len(rest) > 0 {
		nouns = append([]string{rest[0], strings.TrimSuffix(rest[0], "s")}, nouns...)
	}
	for _, noun := range nouns {
		if group := parent.Subcommand(noun); group != nil {
			if found := similarCommands(group, word); len(found) > 0 {
				return ": did you mean " + noun + " " + strings.Join(found, " or "+noun+" ") + "?"
			}
			break
		}
	}
	return cmdutil.DidYouMean(word, cmdutil.CommandNames(parent.Subcommands))
}

func hasVerb(parent *cmdutil.Command, noun, verb string) bool {
	group := parent.Subcommand(noun)
	return group != nil && group.Subcommand(verb) != nil
}

// similarCommands returns the subcommand named word, or else those that are its synonyms.
func similarCommands(parent *cmdutil.Command, word string) []string {
	names := cmdutil.CommandNames(parent.Subcommands)
	if slices.Contains(names, word) {
		return []string{word}
	}
	for _, verbs := range synonyms {
		if slices.Contains(verbs, word) {
			return slices.DeleteFunc(names, func(name string) bool { return !slices.Contains(verbs, name) })
		}
	}
	return nil
}
