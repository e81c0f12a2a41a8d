package cmdutil

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// A Command declares a command. Parsing, help, completion and the reference derive from it.
type Command struct {
	Name string
	// Args describes the arguments, such as "NAME [FILE]". Brackets mark an optional one, and
	// a trailing "..." allows more.
	Args string
	// InsteadOfArgs is the name of a flag with which the command takes no arguments.
	InsteadOfArgs string
	// VerbArgumentHint makes the command refuse a first argument such as "list" or "help", which would
	// otherwise cause a change. It is the hint of that error, and {name} stands for the argument.
	VerbArgumentHint string
	// Category is the heading under which the parent's help lists the command.
	Category Category
	// Summary is one line that starts with a lowercase verb.
	Summary string
	// Description holds paragraphs separated by blank lines. Help rewraps them.
	Description string
	// Terms explains the words that the command accepts as arguments.
	Terms    *TermList
	Examples []string
	Flags    []Flag
	// ExtraFormats lists the values of --output that only this command accepts. Run prints them itself.
	ExtraFormats []string
	// Complete holds a completer for each argument. Without one, the shell completes file names.
	Complete []Completer
	// Mutates makes the command accept --plan and reject --stale.
	Mutates bool
	// Sentence is what a terminal shows after a change. Every command that changes something needs one.
	Sentence Sentence
	Hidden   bool

	// Run executes the command. RunLocal replaces it for commands that need no Session. A
	// command with neither only groups its Subcommands.
	Run         func(*Session) error
	RunLocal    func(*cli.Context) error
	Subcommands []*Command
	// OnNode runs instead of the command when one of OnNode's flags is set.
	OnNode *Command
}

// A Term is a word and its definition.
type Term struct{ Name, Text string }

// A TermList is a section of a help page.
type TermList struct {
	Heading string
	Terms   []Term
}

// A Category is a heading in a list of commands.
type Category string

// Categories of the top-level commands.
const (
	CategoryKeys         Category = "Keys and signing"
	CategoryCertificates Category = "Certificates"
	CategoryAccess       Category = "Access control"
	CategoryAudit        Category = "Monitoring and audit"
	CategoryCluster      Category = "Cluster"
	CategoryRecovery     Category = "Backup and recovery"
	CategoryServer       Category = "Running a node"
	CategoryOther        Category = "Other"
)

// Categories lists the categories in display order.
var Categories = []Category{
	CategoryKeys, CategoryCertificates, CategoryAccess, CategoryAudit,
	CategoryCluster, CategoryRecovery, CategoryServer, CategoryOther,
}

// Runnable reports whether the command does more than group its subcommands.
func (c *Command) Runnable() bool { return c.Run != nil || c.RunLocal != nil }

// Subcommand returns the subcommand with the given name, or nil.
func (c *Command) Subcommand(name string) *Command {
	for _, sub := range c.Subcommands {
		if sub.Name == name {
			return sub
		}
	}
	return nil
}

// CommandNames returns the names of the commands that are not hidden.
func CommandNames(commands []*Command) []string {
	var out []string
	for _, c := range commands {
		if !c.Hidden {
			out = append(out, c.Name)
		}
	}
	return out
}

// Build converts the command and its subcommands for urfave/cli.
func (c *Command) Build() *cli.Command {
	built := &cli.Command{
		Name:         c.Name,
		HideHelp:     true,
		Action:       c.execute,
		OnUsageError: func(_ *cli.Context, err error, _ bool) error { return Usagef("%v", err) },
	}
	for _, f := range c.Flags {
		built.Flags = append(built.Flags, f.build())
	}
	for _, sub := range c.Subcommands {
		built.Subcommands = append(built.Subcommands, sub.Build())
	}
	return built
}

func (c *Command) execute(ctx *cli.Context) error {
	if c.OnNode != nil && slices.ContainsFunc(c.OnNode.Flags, func(f Flag) bool { return ctx.IsSet(f.name) }) {
		onNode := *c.OnNode
		// It also writes the files of this command's flags, so it must know them as outputs.
		outputs := slices.DeleteFunc(slices.Clone(c.Flags), func(f Flag) bool { return f.file != OutputKind })
		onNode.Flags = slices.Concat(onNode.Flags, outputs)
		return onNode.execute(ctx)
	}
	name := ctx.Command.HelpName
	if !c.Runnable() {
		return Usagef("%s requires a subcommand: %s", name, strings.Join(CommandNames(c.Subcommands), ", "))
	}
	if flag := c.InsteadOfArgs; flag != "" && ctx.IsSet(flag) {
		if ctx.NArg() > 0 {
			return Usagef("specify either %s or --%s", c.Args, flag)
		}
	} else if err := c.checkArgs(name, ctx.Args().Slice()); err != nil {
		if c.OnNode != nil && len(c.OnNode.Examples) > 0 {
			return &Error{ErrorInfo: ErrorInfo{Hint: "on the node itself, run: " + c.OnNode.Examples[0]}, Cause: err}
		}
		return err
	}
	if err := checkFlags(ctx, c.Flags); err != nil {
		return err
	}
	switch {
	case !c.Mutates && ctx.Bool("plan"):
		return Usagef("%s does not support --plan", name)
	case c.RunLocal != nil:
		return c.RunLocal(ctx)
	case c.Mutates && ctx.Bool("stale"):
		return Usagef("%s does not support --stale, which applies only to reads", name)
	}
	s, err := newSession(ctx, c.Flags, c.ExtraFormats...)
	if err != nil {
		return err
	}
	defer s.close()
	s.Sentence = c.Sentence
	err = s.addContextFileHint(s.addCause(c.Run(s), c.Mutates || c.Sentence != ""))
	return s.finishWarnings(s.finishText(err))
}

func (c *Command) checkArgs(name string, args []string) error {
	words := strings.Fields(c.Args)
	required := 0
	for _, w := range words {
		if w != "..." && !strings.HasPrefix(w, "[") {
			required++
		}
	}
	if len(args) < required {
		return Usagef("%s requires %s", name, strings.Join(words[len(args):required], " and "))
	}
	// Released commands such as server and init ignore arguments, so unit files may pass some.
	if c.RunLocal != nil && c.Args == "" {
		return nil
	}
	if len(args) > len(words) && !strings.HasSuffix(c.Args, "...") {
		return Usagef("unexpected argument %q for %s", args[len(words)], name)
	}
	if i := slices.IndexFunc(args, IsEmpty); i >= 0 {
		return EmptyError(fmt.Sprintf("argument %d of %s %s", i+1, name, c.Args), "see "+name+" --help")
	}
	return nil
}
