package root

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// An option is a flag on the command line.
type option struct {
	flag  *cmdutil.Flag // nil for --help
	words []string      // the flag and its value
	typed []string      // the words that an alias replaced, or nil
}

// An optionExpander replaces the aliases among the flags and arguments of one command.
type optionExpander struct {
	root    *cmdutil.Command
	name    string
	command *cmdutil.Command
	flags   []cmdutil.Flag // the command's own, and then the global ones

	options  []option
	args     []string
	firstArg string // the value of a flag that stands for the first argument

	ambiguous bool // see mayHaveMoreValues
}

// expandOptions replaces the aliases in the words after a command's name. It reports false if the
// command line may use no alias at all. Words with no single reading stay, for permute to refuse.
func expandOptions(root *cmdutil.Command, name string, command *cmdutil.Command, words []string) ([]string, bool) {
	e := &optionExpander{root: root, name: name, command: command, flags: slices.Concat(command.Flags, root.Flags)}
	unread := e.read(words)
	if slices.ContainsFunc(removingFlags, e.has) {
		return nil, false
	}
	if len(unread) > 0 {
		return slices.Concat(e.args, e.optionWords(), unread), true
	}
	if (e.ambiguous && len(e.args) > 1) || !e.placeArguments() {
		return words, true
	}
	return slices.Concat(e.optionWords(), []string{"--"}, e.args), true
}

// read sorts words into options and arguments. It stops at a flag that it cannot read, and returns
// the words from there on.
func (e *optionExpander) read(words []string) (unread []string) {
	for len(words) > 0 {
		switch {
		case words[0] == "--":
			e.args = append(e.args, words[1:]...)
			return nil
		case !looksLikeFlag(words[0]):
			e.args = append(e.args, words[0])
			words = words[1:]
		default:
			used := e.readFlag(words)
			if used == 0 {
				return words
			}
			words = words[used:]
		}
	}
	return nil
}

// readFlag reads the flag that words start with, and returns how many words it used.
func (e *optionExpander) readFlag(words []string) (used int) {
	name, value, hasValue := splitFlag(words[0])
	f := cmdutil.FindFlag(e.flags, name)
	if isHelp(name) || (f != nil && (hasValue || !f.TakesValue())) {
		e.options = append(e.options, option{flag: f, words: words[:1]})
		return 1
	}
	if f != nil {
		if len(words) == 1 {
			return 0
		}
		e.options = append(e.options, option{flag: f, words: words[:2]})
		e.ambiguous = e.ambiguous || mayHaveMoreValues(f, words[2:])
		return 2
	}

	used = 1
	if !hasValue && len(words) > 1 && !looksLikeFlag(words[1]) {
		value, used = words[1], 2
	}
	f, fixed := e.findAlias(name, value)
	switch {
	case f != nil && (fixed != "" || !f.TakesValue()):
		if hasValue {
			return 0
		}
		e.addAlias(f, fixed, words[:1])
		return 1
	case cmdutil.IsEmpty(value): // probably an unset variable
		return 0
	case f != nil:
		e.addAlias(f, value, words[:used])
	case e.firstArg == "" && e.suppliesArgument(name):
		e.firstArg = value
	default:
		return 0
	}
	return used
}

// findAlias returns the only flag that name stands for, or nil, and the value that name implies.
func (e *optionExpander) findAlias(name, value string) (f *cmdutil.Flag, fixed string) {
	if name == "san" {
		return cmdutil.FindFlag(e.flags, flagForSAN(value)), ""
	}
	for _, alias := range flagAliases {
		applies := (alias.command == "" || alias.command == e.name) && alias.except != e.name
		if !applies || !slices.Contains(splitList(alias.from), name) {
			continue
		}
		for _, to := range splitList(alias.to) {
			target, implied, _ := strings.Cut(to, "=")
			found := cmdutil.FindFlag(e.flags, target)
			if found == nil {
				continue
			}
			if f != nil {
				return nil, ""
			}
			f, fixed = found, implied
		}
	}
	return f, fixed
}

// flagForSAN returns the flag for a subject alternative name of the given form.
func flagForSAN(value string) string {
	_, err := netip.ParseAddr(value)
	switch {
	case err == nil:
		return "ip"
	case strings.Contains(value, ":"):
		return "uri"
	case strings.Contains(value, "@"):
		return "email"
	}
	return "dns"
}

// suppliesArgument reports whether a flag that the command lacks stands for its first argument.
func (e *optionExpander) suppliesArgument(flag string) bool {
	placeholders := lookUp(argumentAliases, flag)
	if group, _, _ := strings.Cut(e.name, " "); findGroup(e.root, flag) == group {
		placeholders = append(placeholders, "NAME")
	}
	first, _, _ := strings.Cut(e.command.Args, " ")
	return slices.ContainsFunc(strings.Split(strings.Trim(first, "[]."), "|"), func(placeholder string) bool {
		return slices.Contains(placeholders, placeholder)
	})
}

// placeArguments moves values between flags and arguments. It reports false if they do not fit.
func (e *optionExpander) placeArguments() bool {
	fromFlag := e.firstArg != ""
	if fromFlag {
		e.args = slices.Insert(e.args, 0, e.firstArg)
	}
	if len(e.args) <= len(strings.Fields(e.command.Args)) || strings.HasSuffix(e.command.Args, "...") {
		return true
	}
	// "sign jwt claims.json" could mean "jwt sign" as well as a key named jwt.
	if !fromFlag && !strings.Contains(e.name, " ") {
		if other, _ := resolveInGroup(e.root, e.args[0], []string{e.name}); other != nil {
			return false
		}
	}
	form := slices.DeleteFunc(strings.Fields(longForms[e.name]), func(word string) bool {
		return looksLikeFlag(word) && e.has(word[len("--"):])
	})
	if len(form) != len(e.args) {
		return false
	}
	var args []string
	for i, word := range form {
		if flag, isFlag := strings.CutPrefix(word, "--"); isFlag {
			e.options = append(e.options, option{flag: cmdutil.FindFlag(e.flags, flag), words: []string{word, e.args[i]}})
		} else {
			args = append(args, e.args[i])
		}
	}
	e.args = args
	return true
}

func (e *optionExpander) addAlias(f *cmdutil.Flag, value string, typed []string) {
	words := []string{"--" + f.Names()[0]}
	if f.TakesValue() {
		words = append(words, value)
	}
	e.options = append(e.options, option{flag: f, words: words, typed: typed})
}

// has reports whether the command line sets the named flag.
func (e *optionExpander) has(name string) bool { return e.count(cmdutil.FindFlag(e.flags, name)) > 0 }

func (e *optionExpander) count(f *cmdutil.Flag) (n int) {
	for _, o := range e.options {
		if f != nil && o.flag == f {
			n++
		}
	}
	return n
}

// optionWords returns the flags and their values. An alias for a flag that has another value stays
// as typed, so that it is refused. Otherwise, one value would silently replace the other.
func (e *optionExpander) optionWords() []string {
	var words []string
	for _, o := range e.options {
		if o.typed != nil && !o.flag.IsRepeatable() && e.count(o.flag) > 1 {
			words = append(words, o.typed...)
		} else {
			words = append(words, o.words...)
		}
	}
	return words
}

func looksLikeFlag(word string) bool { return len(word) > 1 && word[0] == '-' }

// splitFlag splits a word such as "--name=value".
func splitFlag(word string) (name, value string, hasValue bool) {
	return strings.Cut(strings.TrimLeft(word, "-"), "=")
}
