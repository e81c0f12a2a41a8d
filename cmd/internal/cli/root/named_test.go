package root

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clustercmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

// TestNamedCommandsExist reads every text that people see (messages, hints and comments in
// the source, pages, scripts, units, alerts) and wants each command that is named there to
// be one that can be typed: its words, its flags, and the settings it changes.
func TestNamedCommandsExist(t *testing.T) {
	c := &commandChecker{app: newCmdRoot()}
	c.settings = output.SortedKeys(clustercmd.SettingTypes())
	exist := []string{"help"}
	eachCommand(c.app.Subcommands, func(_ string, command *cmdutil.Command) { exist = append(exist, flagNames(command.Flags)...) })
	exist = append(exist, flagNames(c.app.Flags)...)
	found := 0
	for _, text := range toldTexts(t, "../../../..") {
		for _, command := range namedIn(text.text) {
			found++
			if err := c.check(command); err != nil {
				t.Errorf("%s: chancery %s: %v", text.where, command, err)
			}
		}
		if strings.Contains(text.where, "cmd/internal/cli/") { // where a flag stands alone, it is one of ours
			for _, m := range aloneFlag.FindAllStringSubmatch(text.text, -1) {
				if !slices.Contains(exist, m[1]) {
					t.Errorf("%s: there is no flag --%s", text.where, m[1])
				}
			}
		}
	}
	if found < 300 {
		t.Errorf("only %d commands were found: the search is broken", found)
	}
}

var aloneFlag = regexp.MustCompile(`(?:^|[\s(])--([a-z][a-z0-9-]*)`)

func flagNames(flags []cmdutil.Flag) (out []string) {
	for _, f := range flags {
		out = append(out, f.Names()...)
	}
	return out
}

// told is a text and where it stands.
type told struct{ where, text string }

// toldTexts collects what people read: whole files, and of Go source the strings and comments.
func toldTexts(t *testing.T, root string) (out []told) {
	t.Helper()
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		name := d.Name()
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != root && (strings.HasPrefix(name, ".") || name == "testdata" || name == "bin" || name == "node_modules"):
			return fs.SkipDir
		case d.IsDir(), strings.HasSuffix(name, "_test.go"), !d.Type().IsRegular():
			return nil
		case strings.HasSuffix(name, ".go"):
			more, err := sourceTexts(path)
			out = append(out, more...)
			return err
		}
		b, err := os.ReadFile(path)
		if err != nil || len(b) > 1<<20 || slices.Contains(b, 0) {
			return err
		}
		for i, paragraph := range strings.SplitAfter(string(b), "\n\n") {
			out = append(out, told{fmt.Sprintf("%s, paragraph %d", path, i+1), paragraph})
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// sourceTexts are the strings of a Go file, with an X for what is put in at run time, and
// its comments.
func sourceTexts(path string) (out []told, err error) {
	files := token.NewFileSet()
	f, err := parser.ParseFile(files, path, nil, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	add := func(at token.Pos, text string) {
		out = append(out, told{fmt.Sprintf("%s:%d", path, files.Position(at).Line), text})
	}
	for _, c := range f.Comments {
		add(c.Pos(), c.Text())
	}
	ast.Inspect(f, func(n ast.Node) bool {
		e, ok := n.(ast.Expr)
		if !ok {
			return true
		}
		text, constant := literalText(e)
		if constant {
			add(e.Pos(), formatVerbs.ReplaceAllString(text, "X"))
		}
		return !constant
	})
	return out, nil
}

var formatVerbs = regexp.MustCompile(`%[-+#.0-9]*[a-z]`)

// literalText is the text of a string, or of a sum that has one in it.
func literalText(e ast.Expr) (string, bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		if e.Kind == token.STRING {
			s, err := strconv.Unquote(e.Value)
			return s, err == nil
		}
	case *ast.BinaryExpr:
		if e.Op != token.ADD {
			return "", false
		}
		a, one := literalText(e.X)
		b, two := literalText(e.Y)
		if one || two {
			return a + b, true
		}
	}
	return "X", false
}

// A command ends where its sentence, its quotation or its part of a shell line does.
var (
	commandMention = regexp.MustCompile(`(?:^|[^-\w./=@:]|bin/)chancery[ \t]+([a-z-][^\n` + "`" + `"|<>&#(;]*)`)
	wrappedCode    = regexp.MustCompile("(^|[^`])`[^`]+`")
)

// notCommands are the texts in which something else is named after the product.
var notCommands = regexp.MustCompile(`^(-[^-]|stat\)|(canary|softkey|usr)\b|probe$|(data directory|gossip key|node CA|node or|raft (entry|stable)|is the|as packages|made of the|go test|--build-arg|on X)\b)`)

// chanceryAsValue hides the word where it is an audience or a container, not the program.
var chanceryAsValue = strings.NewReplacer("--audience chancery", "--audience X", "docker exec chancery", "docker exec X")

// namedIn finds the commands in a text, without the word chancery.
func namedIn(text string) (out []string) {
	text = wrappedCode.ReplaceAllStringFunc(text, func(code string) string { return strings.ReplaceAll(code, "\n", " ") })
	text = strings.ReplaceAll(text, "\\\n", " ")
	text = chanceryAsValue.Replace(text)
	for _, m := range commandMention.FindAllStringSubmatch(text, -1) {
		if command := strings.TrimPrefix(strings.TrimSpace(m[1]), "chancery "); !notCommands.MatchString(command) { // the second is the program that the user chancery runs
			out = append(out, command)
		}
	}
	return out
}

// commandChecker holds what was named against the commands there are.
type commandChecker struct {
	app      *cmdutil.Command
	settings []string
}

// check walks along the words until the sentence ends.
func (c *commandChecker) check(command string) error {
	commands := c.app.Subcommands
	var last *cmdutil.Command
	words := strings.Fields(command)
	for i := 0; i < len(words); i++ {
		word := strings.TrimRight(words[i], ":,.)'?!]…")
		ends := word != words[i] && !strings.HasSuffix(words[i], "...")
		word = strings.TrimLeft(word, "[")
		switch {
		case word == "--", word == "--help", len(commands) > 0 && (word == strings.ToUpper(word) || strings.HasPrefix(word, "$")):
			return nil // what follows is known when it is run
		case strings.HasPrefix(word, "--"):
			name, _, hasValue := strings.Cut(strings.TrimPrefix(word, "--"), "=")
			f := cmdutil.FindFlag(c.app.Flags, name)
			if last != nil && f == nil {
				f = cmdutil.FindFlag(last.Flags, name)
			}
			if f == nil {
				return fmt.Errorf("there is no flag --%s", name)
			}
			if f.TakesValue() && !hasValue && !ends {
				i++
				if i < len(words) && last != nil && (name == "wait" || last.Name == "wait" && name == "for") && words[i] == strings.ToLower(words[i]) && !slices.Contains(f.Completions(), strings.TrimRight(words[i], ":,.)'")) {
					return fmt.Errorf("there is no level %s", words[i])
				}
				ends = i < len(words) && strings.TrimRight(words[i], ":,)") != words[i]
			}
		case len(commands) > 0 && word != "":
			at := slices.IndexFunc(commands, func(c *cmdutil.Command) bool { return c.Name == word })
			if at < 0 && last != nil && last.Name == "help" { // it takes the words of any command
				last, commands = nil, c.app.Subcommands
				i--
				continue
			}
			if at < 0 {
				return fmt.Errorf("there is no command %q", word)
			}
			last, commands = commands[at], commands[at].Subcommands
		case last != nil && last.Name == "set" && strings.Contains(word, "=") && strings.HasPrefix(command, "cluster set"):
			if name, _, _ := strings.Cut(word, "="); name != strings.ToUpper(name) && !slices.Contains(c.settings, name) {
				return fmt.Errorf("there is no setting %q", name)
			}
		}
		if ends {
			return nil
		}
	}
	return nil
}

// TestNamedFindsMistakes: the search itself must see what it is for.
func TestNamedFindsMistakes(t *testing.T) {
	c := &commandChecker{app: newCmdRoot(), settings: []string{"lease"}}
	for text, good := range map[string]bool{
		"see chancery key show ci: it says":            true,
		"chancery kye show ci":                         false,
		"run `chancery key revoke ci\n--reason R` now": true,
		"run `chancery key revoke ci\n--raeson R` now": false,
		"chancery wait r-1 --for fenced":               true,
		"chancery wait r-1 --for fnced":                false,
		"chancery cluster set lease=1s":                true,
		"chancery cluster set laese=1s":                false,
		"hint: chancery node remove, then join --now":  true,
		"chancery help key revoke":                     true,
		"chancery help key rveoke":                     false,
		"runuser -u chancery chancery inti":            false,
	} {
		for _, command := range namedIn(text) {
			if err := c.check(command); (err == nil) != good {
				t.Errorf("%q: %q: %v", text, command, err)
			}
		}
		if len(namedIn(text)) == 0 {
			t.Errorf("nothing was found in %q", text)
		}
	}
}

// TestExamplesCanBeTyped: examples, and commands that a page has in a line of text, have
// the arguments that their commands want.
func TestExamplesCanBeTyped(t *testing.T) {
	app := newCmdRoot()
	check := func(where, line string) {
		_, line, _ = strings.Cut(strings.TrimPrefix(line, "sudo "), "chancery ")
		if err := typed(app, line); err != nil {
			t.Errorf("%s: chancery %s: %v", where, line, err)
		}
	}
	eachCommand(app.Subcommands, func(name string, c *cmdutil.Command) {
		for _, line := range c.Examples {
			check("an example of "+name, line)
		}
	})
	pages, err := filepath.Glob("../../../../docs/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages: %v", err)
	}
	for _, dir := range []string{"guides", "operations"} {
		more, err := filepath.Glob("../../../../docs/" + dir + "/*.md")
		if err != nil || len(more) == 0 {
			t.Fatalf("no pages in %s: %v", dir, err)
		}
		pages = append(pages, more...)
	}
	for _, page := range append(pages, "../../../../README.md", "../../../../fsm/FORMATS.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, code := range regexp.MustCompile("`chancery [^`]*`").FindAllString(regexp.MustCompile("(?s)```.*?```").ReplaceAllString(string(text), ""), -1) {
			check(page, strings.ReplaceAll(strings.Trim(code, "`"), "\n", " "))
		}
	}
}

// typed reads a command as a shell and the program would. A command without anything
// behind its words is only named.
func typed(app *cmdutil.Command, line string) error {
	argv := []string{"chancery"}
	for _, m := range regexp.MustCompile(`"[^"]*"|'[^']*'|[|>#<]|\S+`).FindAllString(line, -1) {
		if strings.ContainsAny(m[:1], "|>#<") {
			break
		}
		argv = append(argv, strings.Trim(m, `"'`))
	}
	parsed, err := permute(app, argv)
	if err != nil || parsed.help {
		return err
	}
	c, end := parsed.command, slices.Index(parsed.argv, "--")
	if c.OnNode != nil && slices.Contains(parsed.argv, "--config") {
		c = c.OnNode
	}
	flags := end > 1+len(strings.Fields(parsed.name))
	args := parsed.argv[end+1:]
	spec := strings.Fields(c.Args)
	if c.InsteadOfArgs != "" && slices.ContainsFunc(parsed.argv, func(word string) bool { return strings.HasPrefix(word, "--"+c.InsteadOfArgs) }) {
		spec = nil
	}
	required := 0
	for _, w := range spec {
		if w != "..." && w[0] != '[' {
			required++
		}
	}
	if len(args) == 0 && !flags {
		return nil
	}
	if len(args) < required || len(args) > len(spec) && !strings.HasSuffix(c.Args, "...") {
		return fmt.Errorf("it takes %q", c.Args)
	}
	return nil
}
