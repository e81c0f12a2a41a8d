package root

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/shell"
)

// permute puts argv into the order that urfave/cli needs: global flags, the command words,
// the command's flags, "--", arguments. The user can write flags anywhere after the command
// word. It refuses unknown flags, which urfave/cli would silently take for arguments, and the
// values that an unset shell variable leaves.
func permute(app *cmdutil.Command, argv []string) (*commandLine, error) {
	p := &permuter{app: app, commands: app.Subcommands}
	rest := argv[1:]
	if len(rest) == 1 && rest[0] == "--version" { // after a command word, --version is the version of a key
		rest = []string{"version"}
	}
	for len(rest) > 0 {
		word := rest[0]
		rest = rest[1:]
		switch {
		case word == "--":
			p.args = append(p.args, rest...)
			rest = nil
		case len(word) > 1 && word[0] == '-':
			used, err := p.flag(word, rest)
			if err != nil {
				return nil, err
			}
			rest = rest[used:]
		default:
			if err := p.word(word, rest); err != nil {
				return nil, err
			}
		}
	}
	return p.join(argv[0])
}

// commandLine is the result of permute.
type commandLine struct {
	name    string // such as "key create", or "" for the root
	command *cmdutil.Command
	help    bool     // print the command's help instead of running it
	argv    []string // for urfave/cli

	advise func(error) error // adds an example to a usage error of the command
}

type permuter struct {
	app      *cmdutil.Command
	path     []*cmdutil.Command // from the first command word to the last
	commands []*cmdutil.Command // what may follow; empty at the end of a command
	global   []pending
	local    []pending
	args     []string

	overrides bool  // OverridesFlag has been read
	ambiguous error // reported if the command has several arguments; see Flag.ResemblesArguments
}

// pending is a flag that is checked once the whole command is known.
type pending struct {
	name      string
	words     []string
	overrides bool // it follows OverridesFlag
}

func (p *permuter) word(word string, rest []string) error {
	if len(p.commands) == 0 {
		p.args = append(p.args, word)
		return nil
	}
	i := slices.IndexFunc(p.commands, func(c *cmdutil.Command) bool { return c.Name == word })
	if i < 0 && p.name() == "help" { // `help key create` is `key create --help`
		p.path, p.commands = nil, p.app.Subcommands
		p.local = append(p.local, pending{name: "help", words: []string{"--help"}})
		return p.word(word, rest)
	}
	if i < 0 {
		return p.unknownCommand(word, rest)
	}
	p.path = append(p.path, p.commands[i])
	p.commands = p.commands[i].Subcommands
	return nil
}

// command returns the command so far.
func (p *permuter) command() *cmdutil.Command {
	if len(p.path) == 0 {
		return p.app
	}
	return p.path[len(p.path)-1]
}

// name returns the name of the command so far, for instance "key create".
func (p *permuter) name() string {
	words := make([]string, len(p.path))
	for i, c := range p.path {
		words[i] = c.Name
	}
	return strings.Join(words, " ")
}

// flag reads one flag and returns how many of the following words are its value.
func (p *permuter) flag(word string, rest []string) (used int, err error) {
	name, _, hasValue := strings.Cut(strings.TrimLeft(word, "-"), "=")
	if isHelp(name) {
		p.local = append(p.local, pending{name: "help", words: []string{"--help"}})
		return 0, nil
	}
	f := cmdutil.FindFlag(p.app.Flags, name)
	isGlobal := f != nil && (len(p.path) == 0 || cmdutil.FindFlag(p.path[len(p.path)-1].Flags, name) == nil)
	if f == nil || !isGlobal {
		f = p.findLocal(name)
	}
	if f == nil {
		return 0, p.unknownFlag("unknown flag "+strings.SplitN(word, "=", 2)[0], name)
	}
	if name == cmdutil.OverridesFlag && !hasValue {
		p.overrides = true
		return 0, nil
	}
	words := []string{word}
	if !hasValue && f.TakesValue() {
		if len(rest) == 0 {
			return 0, p.advise(cmdutil.Usagef("flag %s needs a value", word))
		}
		words = append(words, rest[0])
		used = 1
		if mayHaveMoreValues(f, rest[1:]) {
			p.ambiguous = cmdutil.Usagef("%[1]s takes one value, so %[2]s would be an argument: repeat %[1]s for each value, and put the arguments before it",
				word, shell.Quote(rest[1]))
		}
	}
	if isGlobal {
		p.global = append(p.global, pending{name, words, p.overrides})
	} else {
		p.local = append(p.local, pending{name, words, p.overrides})
	}
	return used, nil
}

// mayHaveMoreValues reports whether the words after a flag's value could be further matches of a wildcard.
func mayHaveMoreValues(f *cmdutil.Flag, after []string) bool {
	return f.IsLikeArguments() && len(after) > 0 && !looksLikeFlag(after[0])
}

// findLocal looks for a flag of the current command or of its subcommands, because the rest
// of the command may follow the flag.
func (p *permuter) findLocal(name string) *cmdutil.Flag {
	if len(p.path) == 0 {
		return findBelow(p.commands, name)
	}
	last := p.path[len(p.path)-1]
	if f := cmdutil.FindFlag(last.Flags, name); f != nil {
		return f
	}
	return findBelow(last.Subcommands, name)
}

func findBelow(commands []*cmdutil.Command, name string) *cmdutil.Flag {
	for _, c := range commands {
		if f := cmdutil.FindFlag(c.Flags, name); f != nil {
			return f
		}
		if f := findBelow(c.Subcommands, name); f != nil {
			return f
		}
	}
	return nil
}

// join assembles the result.
func (p *permuter) join(program string) (*commandLine, error) {
	line := &commandLine{name: p.name(), command: p.command(), advise: p.advise}
	for _, l := range p.local {
		if l.name == "help" {
			line.help = true
			return line, nil
		}
		if len(p.path) == 0 || cmdutil.FindFlag(p.path[len(p.path)-1].Flags, l.name) == nil {
			return nil, p.unknownFlag(fmt.Sprintf("chancery %s has no flag --%s", p.name(), l.name), l.name)
		}
	}
	if line.name == "" || line.name == "help" {
		return &commandLine{command: p.app, help: true}, nil
	}
	if err := cmp.Or(p.checkValues(p.global, p.app.Flags), p.checkValues(p.local, line.command.Flags)); err != nil {
		return nil, p.advise(err)
	}
	if p.ambiguous != nil && len(p.args) > 1 {
		return nil, p.advise(p.ambiguous)
	}
	if err := p.refuseVerb(); err != nil {
		return nil, err
	}
	global, errGlobal := flagWords(p.global, p.app.Flags)
	local, errLocal := flagWords(p.local, line.command.Flags)
	if err := cmp.Or(errGlobal, errLocal); err != nil {
		return nil, err
	}
	line.argv = slices.Concat([]string{program}, global, strings.Fields(line.name), local, []string{"--"}, p.args)
	return line, nil
}

// refuseVerb refuses a command line such as "issue list", which was probably meant as another command.
func (p *permuter) refuseVerb() error {
	hint := p.command().VerbArgumentHint
	if hint == "" || len(p.args) == 0 || !isVerb(p.app, strings.ToLower(p.args[0])) {
		return nil
	}
	return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{
		Code:    "usage",
		Message: fmt.Sprintf("%q is a command, so chancery %s does not take it as a name", p.args[0], p.name()),
		Hint:    strings.ReplaceAll(hint, "{name}", p.args[0]),
		Exit:    cmdutil.ExitUsage,
	}}
}

// checkValues rejects the two results of an unset variable: --node "$UNSET" has an empty value,
// and --node $UNSET takes the next flag as its value.
func (p *permuter) checkValues(given []pending, declared []cmdutil.Flag) error {
	for _, g := range given {
		flag, value, hasValue := strings.Cut(g.words[0], "=")
		if len(g.words) > 1 {
			if value, hasValue = g.words[1], true; p.isFlag(value) {
				return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{
					Code:    "usage",
					Message: fmt.Sprintf("flag %s needs a value, but is followed by the flag %s", flag, value),
					Hint:    "check for an unset variable; if that is the value, write " + shell.Quote(flag+"="+value),
					Exit:    cmdutil.ExitUsage,
				}}
			}
		}
		if !hasValue {
			continue
		}
		if err := cmdutil.FindFlag(declared, g.name).CheckEmpty(value); err != nil {
			return err
		}
	}
	return nil
}

// isFlag reports whether word is a global flag or one of the command's own.
func (p *permuter) isFlag(word string) bool {
	name, _, _ := strings.Cut(strings.TrimLeft(word, "-"), "=")
	return strings.HasPrefix(word, "-") &&
		(isHelp(name) || cmdutil.FindFlag(p.app.Flags, name) != nil || cmdutil.FindFlag(p.command().Flags, name) != nil)
}

func isHelp(flagName string) bool { return flagName == "help" || flagName == "h" }
