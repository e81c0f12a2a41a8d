package root

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// An advisedError is a usage error with lines that lead to the right command. JSON output omits
// them. They come from the command declarations, and never repeat what the user typed.
type advisedError struct {
	error
	advice []string
}

func (e *advisedError) Unwrap() error { return e.error }

// advise adds the command's example to a usage error, and returns other errors unchanged.
func (p *permuter) advise(err error) error {
	if err == nil || errors.Is(err, cmdutil.ErrNoCluster) || cmdutil.DescribeError(err).Exit != cmdutil.ExitUsage {
		return err
	}
	current := p.current()
	if !current.command.Runnable() {
		return err
	}
	// An example that repeats the failed command is no help.
	typed := strings.Join(append([]string{"example: chancery", p.name()}, p.args...), " ")
	advice := slices.DeleteFunc(current.advice(), func(line string) bool { return line == typed })
	if len(p.args) > len(strings.Fields(current.command.Args)) {
		advice = append(advice, optionsLine(current.command)...)
	}
	return &advisedError{err, append(advice, p.alternatives(p.args)...)}
}

func (p *permuter) current() suggestion { return suggestion{name: p.name(), command: p.command()} }

// search looks for other commands that match the command so far and the words that follow it.
func (p *permuter) search(words []string) []suggestion {
	found := newCommandIndex(p.app).search(p.name() + " " + strings.Join(words, " "))
	if slices.ContainsFunc(found, func(s suggestion) bool { return s.name == p.name() }) {
		return nil
	}
	return found
}

// alternatives covers lines such as "verify cert", which start with a command but mean another.
func (p *permuter) alternatives(words []string) []string {
	if len(p.path) != 1 {
		return nil
	}
	var lines []string
	for _, s := range p.search(words) {
		if example := s.example(); example != "" {
			lines = append(lines, "or, to "+s.command.Summary+": "+example)
		}
	}
	return lines
}

// unknownCommand returns the error for a word that is no subcommand of the command so far.
func (p *permuter) unknownCommand(word string, rest []string) error {
	typed := strings.Join(append([]string{p.name(), word}, rest...), " ")
	firstFlag := ""
	if i := slices.IndexFunc(rest, func(w string) bool { return strings.HasPrefix(w, "-") }); i >= 0 {
		firstFlag = strings.TrimLeft(rest[i], "-")
		rest = rest[:i]
	}
	words := append([]string{word}, rest...)
	found := p.search(words)
	var advice []string
	if asksForUnsupported(words) {
		found = nil
		advice = []string{"Chancery does not store secrets or encrypt data, and has no engines to enable.",
			"To get started, see: chancery key create, or chancery issuer create"}
	}
	var names []string
	for _, s := range found {
		s.flag, s.typed = cmp.Or(s.flag, firstFlag), typed
		names = append(names, p.correction(s, rest))
		advice = append(advice, s.advice()...)
	}
	if len(found) == 1 && firstFlag != "" {
		advice = append(advice, optionsLine(found[0].command)...)
	}
	if slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "chancery ") }) {
		for i, s := range found { // a lone verb would seem to belong to the other command's group
			names[i] = "chancery " + s.name
		}
	}
	question := ""
	if len(found) > 0 {
		question = ": did you mean " + strings.Join(names, " or ") + "?"
	} else if len(p.path) > 0 {
		advice = append(advice, p.current().advice()...)
	}
	err := cmdutil.Usagef("unknown command %q%s\nsee: %s --help",
		strings.TrimSpace(p.name()+" "+word), question, strings.TrimSpace("chancery "+p.name()))
	return &advisedError{err, advice}
}

func asksForUnsupported(words []string) bool {
	for _, word := range splitWords(strings.Join(words, " ")) {
		if !listed(qualifiers, word) {
			return listed(unsupported, word)
		}
	}
	return false
}

// correction returns what to type in place of the unknown word, which rest follows.
func (p *permuter) correction(s suggestion, rest []string) string {
	name := s.name
	if len(p.path) > 0 {
		var isBelow bool
		if name, isBelow = strings.CutPrefix(name, p.name()+" "); !isBelow {
			return "chancery " + name
		}
	}
	if len(rest) > 0 {
		return strings.TrimSuffix(name, " "+rest[0])
	}
	return name
}

// unknownFlag returns the error for a flag that the command so far lacks.
func (p *permuter) unknownFlag(message, name string) error {
	name = strings.Join(splitWords(name), "-")
	current := p.current()
	own := visibleFlags(current.command.Flags)
	all := slices.Concat(own, p.app.Flags)
	arg := argumentFor(name, current)
	if arg != "" && synonymousFlag(name, own) == "" {
		message += fmt.Sprintf(": pass %s as an argument", arg)
	} else {
		current.flag = cmp.Or(synonymousFlag(name, own), similarFlag(name, own), synonymousFlag(name, all), similarFlag(name, all))
	}
	meant := synonymousFlags(name, own)
	if len(meant) == 0 && current.flag != "" {
		meant = []string{current.flag}
	}
	if len(meant) > 0 {
		message += ": did you mean --" + strings.Join(meant, " or --") + "?"
	}
	err := cmdutil.Usagef("%s", message)
	if len(p.path) == 0 {
		return &advisedError{err, []string{"see: chancery --help, or chancery version"}}
	}
	var advice []string
	for _, flag := range meant {
		f := cmdutil.FindFlag(all, flag)
		advice = append(advice, f.Synopsis()+": "+f.Usage())
		for _, term := range f.Terms() {
			advice = append(advice, "  "+term.Name+": "+term.Text)
		}
	}
	advice = append(advice, current.advice()...)
	if len(meant) == 0 && arg == "" {
		advice = append(advice, p.siblingWithFlag(name)...)
	}
	return &advisedError{err, slices.Concat(advice, optionsLine(current.command), p.alternatives(append(slices.Clone(p.args), name)))}
}

// siblingWithFlag names the command of the same group that has a flag, if there is only one.
func (p *permuter) siblingWithFlag(flag string) []string {
	if len(p.path) != 2 {
		return nil
	}
	var lines []string
	for _, c := range p.path[0].Subcommands {
		if !c.Hidden && c.Mutates == p.command().Mutates && cmdutil.FindFlag(visibleFlags(c.Flags), flag) != nil {
			lines = append(lines, fmt.Sprintf("--%s is an option of: chancery %s %s", flag, p.path[0].Name, c.Name))
		}
	}
	if len(lines) != 1 {
		return nil
	}
	return lines
}

// advice returns a command's example and note, and a group's commands.
func (s suggestion) advice() []string {
	var lines []string
	if example := s.example(); example != "" {
		lines = append(lines, "example: "+example)
	}
	if note := commandNotes[s.name]; note != "" {
		lines = append(lines, "note: "+note)
	}
	if names := cmdutil.CommandNames(s.command.Subcommands); len(names) > 0 {
		lines = append(lines, s.name+" commands: "+strings.Join(names, ", "))
	}
	return lines
}

// example returns the first example that runs the command. It prefers one that has s.flag, and then
// the one with the most typed words. A word that only begins one of the example's breaks a tie.
func (s suggestion) example() string {
	var best string
	var bestRank []int
	for _, example := range s.command.Examples {
		if !strings.Contains(example, "chancery "+s.name) {
			continue
		}
		fields, rank := strings.Fields(example), []int{0, 0, 0}
		if s.flag != "" && slices.Contains(fields, "--"+s.flag) {
			rank[0] = 1
		}
		for _, word := range splitWords(s.typed) {
			if slices.Contains(fields, word) || slices.Contains(fields, "--"+word) {
				rank[1]++
			}
			if strings.Contains(example, " "+word) {
				rank[2]++
			}
		}
		if slices.Compare(rank, bestRank) > 0 {
			best, bestRank = example, rank
		}
	}
	return best
}

func optionsLine(c *cmdutil.Command) []string {
	var names []string
	for _, f := range visibleFlags(c.Flags) {
		names = append(names, "--"+f.Names()[0])
	}
	if len(names) == 0 {
		return nil
	}
	return []string{"options: " + strings.Join(names, " ")}
}
