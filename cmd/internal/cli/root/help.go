package root

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

const (
	helpWidth  = 100
	helpIndent = "   "
)

// A helpBuilder collects a help page whose lines have at most width columns.
type helpBuilder struct {
	strings.Builder
	width int
}

// printHelp prints a command's help page, which is narrower on a narrow terminal.
func printHelp(w io.Writer, name string, c *cmdutil.Command) error {
	const minWidth = 60
	terminal, width := cmdutil.IsTerminal(w), helpWidth
	if terminal {
		width = min(max(output.NewTerminal(w).Width(), minWidth), helpWidth)
	}
	_, err := io.WriteString(w, helpPage(name, c, terminal, width))
	return err
}

// helpPage renders the help of a command. name is its path without "chancery", or "" for the root.
//
// Programs discover flags from piped help. So without a terminal, every page names the global
// options, and each flag's first line has the syntax, default and variables of released versions.
func helpPage(name string, c *cmdutil.Command, terminal bool, width int) string {
	b := helpBuilder{width: width}
	writeWrapped(&b, "", sentence(c.Summary))
	for _, paragraph := range paragraphs(c.Description) {
		b.WriteString("\n")
		writeWrapped(&b, "", paragraph)
	}
	b.WriteString("\nUSAGE:\n")
	if c.Runnable() {
		writeWrapped(&b, helpIndent, "chancery "+name+" [command options] "+c.Args)
	}
	if len(c.Subcommands) > 0 {
		writeWrapped(&b, helpIndent, "chancery "+name+" COMMAND [command options]")
		b.WriteString("\nCOMMANDS:\n")
		writeCommands(&b, c.Subcommands)
	}
	if flags := visibleFlags(c.Flags); len(flags) > 0 {
		heading := "OPTIONS"
		if name == "" {
			heading = "GLOBAL OPTIONS"
		}
		fmt.Fprintf(&b, "\n%s:\n", heading)
		writeFlags(&b, flags, terminal)
	}
	if c.Terms != nil {
		fmt.Fprintf(&b, "\n%s:\n", strings.ToUpper(c.Terms.Heading))
		writeTerms(&b, helpIndent, c.Terms.Terms)
	}
	if len(c.Examples) > 0 {
		b.WriteString("\nEXAMPLES:\n")
		for _, example := range c.Examples {
			writeExample(&b, helpIndent, example)
		}
	}
	switch {
	case name == "":
		b.WriteString("\nRun 'chancery COMMAND --help' for a command's options and examples.\n" +
			"See also 'chancery help verbs' (the key lifecycle), 'chancery help roles' and\n" +
			"'chancery help exit-codes'.\n" +
			"For TLS, mutual TLS, SSH and file signing step by step, run 'chancery help examples'.\n")
	case c.Run != nil && !terminal:
		b.WriteString("\nGLOBAL OPTIONS (see 'chancery --help'):\n")
		var terms []cmdutil.Term
		for _, f := range globalFlags() {
			terms = append(terms, cmdutil.Term{Name: synopsis(f, terminal), Text: f.Defaults()})
		}
		writeTerms(&b, helpIndent, terms)
	case c.RunLocal == nil && terminal:
		b.WriteString("\nRun 'chancery help all' for global options such as --context and --output.\n")
	case c.RunLocal == nil:
		b.WriteString("\nRun 'chancery --help' for global options such as --context and --output.\n")
	}
	return b.String()
}

func visibleFlags(flags []cmdutil.Flag) []cmdutil.Flag {
	return slices.DeleteFunc(slices.Clone(flags), cmdutil.Flag.IsHidden)
}

// writeCommands lists commands, which must be ordered by category.
func writeCommands(b *helpBuilder, commands []*cmdutil.Command) {
	width := 0
	for _, name := range cmdutil.CommandNames(commands) {
		width = max(width, len(name))
	}
	indent, category := helpIndent, cmdutil.Category("")
	for i, c := range commands {
		if c.Hidden {
			continue
		}
		if c.Category != category {
			if i > 0 {
				b.WriteString("\n")
			}
			indent, category = helpIndent+"  ", c.Category
			fmt.Fprintf(b, "%s%s:\n", helpIndent, category)
		}
		writeWrapped(b, fmt.Sprintf("%s%-*s  ", indent, width, c.Name), c.Summary)
	}
}

func synopsis(f cmdutil.Flag, terminal bool) string {
	if terminal {
		return f.Synopsis()
	}
	return f.PipedSynopsis()
}

func writeFlags(b *helpBuilder, flags []cmdutil.Flag, terminal bool) {
	width := 0
	for _, f := range flags {
		width = max(width, len(synopsis(f, terminal)))
	}
	for _, f := range flags {
		prefix := fmt.Sprintf("%s%-*s  ", helpIndent, width, synopsis(f, terminal))
		indent := strings.Repeat(" ", len(prefix))
		switch {
		case f.Defaults() == "" || len(prefix)+len(f.Help()) <= b.width:
			writeWrapped(b, prefix, f.Help())
		case terminal:
			writeWrapped(b, prefix, f.Usage())
			writeWrapped(b, indent, f.Defaults())
		default:
			writeWrapped(b, prefix, f.Defaults())
			writeWrapped(b, indent, f.Usage())
		}
		writeTerms(b, indent+"  ", f.Terms())
	}
}

func writeTerms(b *helpBuilder, indent string, terms []cmdutil.Term) {
	width := 0
	for _, t := range terms {
		width = max(width, len(t.Name))
	}
	for _, t := range terms {
		writeWrapped(b, fmt.Sprintf("%s%-*s  ", indent, width, t.Name), t.Text)
	}
}

// writeWrapped writes text after prefix, and aligns further lines with the end of prefix.
func writeWrapped(b *helpBuilder, prefix, text string) {
	line, separator := prefix, ""
	for word := range strings.FieldsSeq(text) {
		if separator != "" && len(line)+len(separator)+len(word) > b.width {
			b.WriteString(line + "\n")
			line, separator = strings.Repeat(" ", len(prefix)), ""
		}
		line, separator = line+separator+word, " "
	}
	b.WriteString(strings.TrimRight(line, " ") + "\n")
}

// writeExample breaks a long command line before a flag, so that it can still be pasted.
func writeExample(b *helpBuilder, indent, example string) {
	const continuation = ` \`
	line := indent + example
	for len(line) > b.width {
		at := lastFlag(line[:b.width-len(continuation)])
		if at < 0 {
			break
		}
		b.WriteString(line[:at] + continuation + "\n")
		line = indent + "   " + line[at:]
	}
	b.WriteString(line + "\n")
}

// lastFlag returns the index of the space before the last unquoted flag that follows another
// word, or -1.
func lastFlag(line string) int {
	at, quote := -1, rune(0)
	for i, r := range line {
		switch {
		case r == quote:
			quote = 0
		case quote != 0:
		case r == '\'' || r == '"':
			quote = r
		case i > 0 && line[i-1] != ' ' && strings.HasPrefix(line[i:], " --"):
			at = i
		}
	}
	return at
}

func paragraphs(text string) []string {
	if text = strings.TrimSpace(text); text == "" {
		return nil
	}
	return strings.Split(text, "\n\n")
}

// sentence capitalizes s and ends it with a period.
func sentence(s string) string {
	if s == "" {
		return ""
	}
	return strings.ToUpper(s[:1]) + strings.TrimSuffix(s[1:], ".") + "."
}
