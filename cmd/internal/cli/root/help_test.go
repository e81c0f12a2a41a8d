package root

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clustercmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// eachCommand visits the commands and all their subcommands, with their full names.
func eachCommand(commands []*cmdutil.Command, visit func(name string, c *cmdutil.Command)) {
	for _, c := range commands {
		visit(c.Name, c)
		eachCommand(c.Subcommands, func(name string, sub *cmdutil.Command) { visit(c.Name+" "+name, sub) })
	}
}

func stdoutOf(t *testing.T, args ...string) string {
	t.Helper()
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	var out, errOut bytes.Buffer
	if code := RunContext(t.Context(), append([]string{"chancery"}, args...), nil, &out, &errOut); code != cmdutil.ExitOK {
		t.Fatalf("%q: exit %d: %s", args, code, &errOut)
	}
	return out.String()
}

func TestHelpFitsIn100Columns(t *testing.T) {
	root := newCmdRoot()
	pages := []string{helpPage("", root, true, helpWidth), stdoutOf(t), stdoutOf(t, "help", "verbs"), stdoutOf(t, "help", "exit-codes")}
	eachCommand(root.Subcommands, func(name string, c *cmdutil.Command) {
		pages = append(pages, helpPage(name, c, true, helpWidth), stdoutOf(t, strings.Fields(name+" --help")...))
	})
	for line := range strings.SplitSeq(strings.Join(pages, ""), "\n") {
		if len(line) > 100 {
			t.Errorf("line has %d columns: %s", len(line), line)
		}
	}
}

func TestEverydayHelpIsShort(t *testing.T) {
	page := stdoutOf(t, "--help", "-o", "text")
	if lines := strings.Count(page, "\n"); lines > 40 {
		t.Errorf("the page has %d lines", lines)
	}
	for line := range strings.SplitSeq(page+stdoutOf(t, "help", "examples"), "\n") {
		if len(line) > 80 {
			t.Errorf("line has %d columns: %s", len(line), line)
		}
	}
	for _, section := range everydayCommands {
		for _, term := range section.Terms {
			if !strings.Contains(page, "\n"+helpIndent+term.Name+" ") {
				t.Errorf("%s is not a command", term.Name)
			}
		}
	}
}

func TestFullHelpListsEveryCommand(t *testing.T) {
	piped := stdoutOf(t, "--help")
	for _, name := range cmdutil.CommandNames(newCmdRoot().Subcommands) {
		if !strings.Contains(piped, "\n"+helpIndent+"  "+name+" ") {
			t.Errorf("piped help omits %s", name)
		}
	}
	for _, line := range []string{"help all", "help all -o text", "--help -o table"} {
		if page := stdoutOf(t, strings.Fields(line)...); page != piped {
			t.Errorf("%s differs from piped help:\n%s", line, page)
		}
	}
}

func TestTerminalHelpListsGlobalOptionsOnce(t *testing.T) {
	root := newCmdRoot()
	pages := helpPage("", root, true, helpWidth)
	eachCommand(root.Subcommands, func(name string, c *cmdutil.Command) { pages += helpPage(name, c, true, helpWidth) })
	if n := strings.Count(pages, "$CHANCERY_CONTEXT"); n != 1 {
		t.Errorf("global options are listed %d times", n)
	}
}

func TestPipedHelpHasDefaultsOnTheFlagLine(t *testing.T) {
	eachCommand(newCmdRoot().Subcommands, func(name string, c *cmdutil.Command) {
		flags, lines := visibleFlags(c.Flags), strings.Split(helpPage(name, c, false, helpWidth), "\n")
		if c.Run != nil {
			flags = append(flags, globalFlags()...)
		}
		for _, f := range flags {
			if !slices.ContainsFunc(lines, func(line string) bool {
				return strings.HasPrefix(line, helpIndent+synopsis(f, false)) && strings.HasSuffix(line, f.Defaults())
			}) {
				t.Errorf("%s: no line has %s and %q", name, f.Synopsis(), f.Defaults())
			}
		}
	})
}

func TestPipedHelpMarksRepeatableFlags(t *testing.T) {
	eachCommand(newCmdRoot().Subcommands, func(name string, c *cmdutil.Command) {
		flags, page := visibleFlags(c.Flags), helpPage(name, c, false, helpWidth)
		if c.Run != nil {
			flags = append(flags, globalFlags()...)
			if !strings.Contains(page, "\n"+helpIndent+"--addr value ...") {
				t.Errorf("%s: --addr is not marked as repeatable", name)
			}
		}
		for _, f := range flags {
			marked := regexp.MustCompile(`(?m)^` + helpIndent + `--?` + f.Names()[0] + `(, \S+)* value \.\.\.`).MatchString(page)
			if repeatable := strings.Contains(f.Usage(), "(repeatable)"); marked != repeatable {
				t.Errorf("%s %s: marked = %t, repeatable = %t", name, f.Synopsis(), marked, repeatable)
			}
		}
	})
}

// notImperative matches the usual openings of help text that does not start with a verb.
var notImperative = regexp.MustCompile(`^($|[^a-z]|(an?|the|it|its|of|for|in|with|after|only|also|new|file|how|wh(at|o|ich|en|ere|ether|y))\b)`)

func TestDeclarations(t *testing.T) {
	root := newCmdRoot()
	for _, c := range root.Subcommands {
		if !slices.Contains(cmdutil.Categories, c.Category) {
			t.Errorf("%s has no category", c.Name)
		}
	}
	eachCommand([]*cmdutil.Command{root}, func(name string, c *cmdutil.Command) {
		if notImperative.MatchString(c.Summary) || len(c.Summary) > 76 {
			t.Errorf("%s: summary %q must start with a verb and fit on one line", name, c.Summary)
		}
		example := slices.IndexFunc(c.Examples, func(e string) bool { return strings.Contains(e, name) })
		if c.Runnable() && !c.Hidden && example < 0 {
			t.Errorf("%s has no example", name)
		}
		for _, f := range c.Flags {
			flag := "--" + f.Names()[0]
			if notImperative.MatchString(f.Help()) {
				t.Errorf("%s %s: usage %q must start with a verb", name, flag, f.Help())
			}
			if strings.HasSuffix(f.Synopsis(), " VALUE") {
				t.Errorf("%s %s: usage must name the value in back quotes", name, flag)
			}
			if f.IsRequired() && example >= 0 && !strings.Contains(c.Examples[example], flag) {
				t.Errorf("%s: example lacks the required flag %s", name, flag)
			}
			for _, term := range f.Terms() {
				if term.Text == "" {
					t.Errorf("%s %s: value %s is not explained", name, flag, term.Name)
				}
			}
		}
	})
}

func TestHelpExplainsEverySetting(t *testing.T) {
	page := stdoutOf(t, "cluster", "set", "--help")
	types := clustercmd.SettingTypes()
	for name := range types {
		if !strings.Contains(page, "\n"+helpIndent+name+" ") {
			t.Errorf("help omits %s", name)
		}
	}
	for _, s := range clustercmd.Settings() {
		if types[s.Name] == nil || s.Description == "" || s.Default == "" {
			t.Errorf("unknown or incomplete setting %+v", s)
		}
	}
}

func TestExamplesWrapOutsideQuotes(t *testing.T) {
	quoted := "--exec 'reload --all " + strings.Repeat("x", 70) + "'"
	b := helpBuilder{width: helpWidth}
	writeExample(&b, "", "chancery cert renew "+quoted)
	if want := "chancery cert renew \\\n    " + quoted + "\n"; b.String() != want {
		t.Errorf("got %q, want %q", b.String(), want)
	}
}

func TestHelpFitsEightyColumns(t *testing.T) {
	const width = 80
	eachCommand(newCmdRoot().Subcommands, func(name string, c *cmdutil.Command) {
		page, _, _ := strings.Cut(helpPage(name, c, true, width), "EXAMPLES:") // an example breaks only before a flag
		for line := range strings.SplitSeq(page, "\n") {
			if len(line) > width {
				t.Errorf("%s: %q", name, line)
			}
		}
	})
}
