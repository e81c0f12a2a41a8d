package root

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// expandAliases replaces the aliases in a command line with the main names, so that nothing after
// it can tell which were typed. It only changes lines that would otherwise be usage errors.
func expandAliases(root *cmdutil.Command, argv []string) []string {
	at := leadingWords(root, argv)
	if len(at) == 0 {
		return argv
	}
	words := make([]string, len(at))
	for i, index := range at {
		words[i] = argv[index]
	}
	prefix := argv[:1:1]
	wantsHelp := slices.Contains(argv, "--help") || slices.Contains(argv, "-h")
	if words[0] == "help" && len(words) > 1 && findCommand(root, words[:2]) == nil {
		prefix = argv[: at[0]+1 : at[0]+1]
		words, at, wantsHelp = words[1:], at[1:], true
	}
	path, used := resolveCommand(root, words, wantsHelp)
	if path == nil {
		return argv
	}

	// A global flag must stay before the command, which may have its own flag of the same name.
	end := at[used-1] + 1
	for i := len(prefix); i < end; i++ {
		if !slices.Contains(at, i) {
			prefix = append(prefix, argv[i])
		}
	}
	name, command, rest := strings.Join(path, " "), findCommand(root, path), argv[end:]
	if !command.Runnable() {
		// Any other word could go on to select a command that has no aliases.
		if slices.ContainsFunc(rest, func(word string) bool { return word != "--help" && word != "-h" }) {
			return argv
		}
		return slices.Concat(prefix, path, rest)
	}
	if !slices.Contains(commandsWithAliases, name) {
		return argv
	}
	rest, ok := expandOptions(root, name, command, rest)
	if !ok {
		return argv
	}
	return slices.Concat(prefix, path, rest)
}

// leadingWords returns the indexes of the words that can belong to the command's name: those
// before the first flag that is not global.
func leadingWords(root *cmdutil.Command, argv []string) []int {
	var at []int
	for i := 1; i < len(argv); i++ {
		if !looksLikeFlag(argv[i]) {
			at = append(at, i)
			continue
		}
		name, _, hasValue := splitFlag(argv[i])
		f := cmdutil.FindFlag(root.Flags, name)
		if f == nil {
			break
		}
		if f.TakesValue() && !hasValue {
			i++
		}
	}
	return at
}

// resolveCommand returns the path of the command or group that words start with, and the number of
// words that specify it. The path is nil if there is none.
func resolveCommand(root *cmdutil.Command, words []string, wantsHelp bool) (path []string, used int) {
	var exact []string
	for len(exact) < len(words) && findCommand(root, words[:len(exact)+1]) != nil {
		exact = words[:len(exact)+1]
	}
	command := findCommand(root, exact)
	// Commands with RunLocal ignore arguments, so "init ca" has always meant "init".
	acceptsRest := len(exact) == len(words) || command.Args != "" || command.RunLocal != nil
	if command.Runnable() && acceptsRest {
		return exact, len(exact)
	}
	if path, used := resolveAlias(root, words, wantsHelp); path != nil {
		return path, used
	}
	return exact, len(exact)
}

// resolveAlias is like resolveCommand, for words that are not a command's main name.
func resolveAlias(root *cmdutil.Command, words []string, wantsHelp bool) (path []string, used int) {
	group := findGroup(root, words[0])
	if len(words) == 1 && group != "" {
		if list := []string{group, "list"}; isPluralNoun(words[0]) && !wantsHelp && findCommand(root, list) != nil {
			return list, 1
		}
		return []string{group}, 1
	}
	if len(words) > 1 {
		if path := findCommandAlias(root, words[0], words[1]); path != nil {
			return path, 2
		}
		if path, used := resolveInGroup(root, words[0], words[1:]); path != nil {
			return path, used
		}
		verbFirst := slices.Concat(words[:1], words[2:])
		if path := findCommandAlias(root, words[1], words[0]); path != nil {
			return path, 2
		}
		if path, used := resolveInGroup(root, words[1], verbFirst); path != nil {
			return path, used
		}
		// In "rotate ca corp", the noun must not become the name of a key.
		if findGroup(root, words[1]) != "" {
			return nil, 0
		}
	}
	if to := lookUp(commandAliases, words[0]); to != nil {
		return strings.Fields(to[0]), 1
	}
	return nil, 0
}

// findCommandAlias returns the path for an entry of commandAliases that has two words, or nil.
func findCommandAlias(root *cmdutil.Command, first, second string) []string {
	for _, noun := range []string{first, findGroup(root, first)} {
		if to := lookUp(commandAliases, noun+" "+second); to != nil {
			return strings.Fields(to[0])
		}
	}
	return nil
}

// resolveInGroup resolves a noun and the verbs that words start with. used includes the noun.
func resolveInGroup(root *cmdutil.Command, noun string, words []string) (path []string, used int) {
	path = []string{findGroup(root, noun)}
	command := root.Subcommand(path[0])
	for command != nil && !command.Runnable() && len(words) > 0 {
		if command = findVerb(command, words[0]); command != nil {
			path, words = append(path, command.Name), words[1:]
		}
	}
	if command == nil {
		return nil, 0
	}
	list := []string{path[0], "list"}
	if command.Name == "show" && len(words) == 0 && isPluralNoun(noun) && noun != path[0] && findCommand(root, list) != nil {
		return list, 2 // as in "get nodes"
	}
	return path, len(path)
}

// findGroup returns the name of the top-level group of commands that noun stands for, or "".
func findGroup(root *cmdutil.Command, noun string) string {
	aliases := translate(nounAliases, noun)
	for _, c := range root.Subcommands {
		isGroup := !c.Runnable() && c.Name != "help"
		if isGroup && (sameWord(c.Name, noun) || slices.Contains(aliases, c.Name)) {
			return c.Name
		}
	}
	return ""
}

// findVerb returns the command of a group that verb stands for, or nil.
func findVerb(group *cmdutil.Command, verb string) *cmdutil.Command {
	for _, name := range append([]string{verb}, lookUp(verbAliases, verb)...) {
		if c := group.Subcommand(name); c != nil {
			return c
		}
	}
	return nil
}

// isVerb reports whether word selects a command in any group, and is not also the name of a group.
func isVerb(root *cmdutil.Command, word string) bool {
	if findGroup(root, word) != "" {
		return false
	}
	return word == "help" || slices.ContainsFunc(root.Subcommands, func(group *cmdutil.Command) bool {
		return group.Name != "help" && findVerb(group, word) != nil
	})
}

// findCommand returns the command with exactly the given path, or nil.
func findCommand(root *cmdutil.Command, path []string) *cmdutil.Command {
	c := root
	for _, word := range path {
		if c = c.Subcommand(word); c == nil {
			return nil
		}
	}
	return c
}

// lookUp is like translate, but does not match plurals.
func lookUp(table []translation, word string) []string {
	for _, t := range table {
		if slices.Contains(splitList(t.from), word) {
			return splitList(t.to)
		}
	}
	return nil
}

func isPluralNoun(noun string) bool { return strings.HasSuffix(noun, "s") }
