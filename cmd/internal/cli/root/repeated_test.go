package root

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// RunnableCommands returns the command table by name, for the tests outside this package.
func RunnableCommands() map[string]*cmdutil.Command {
	commands := map[string]*cmdutil.Command{}
	eachCommand(newCmdRoot().Subcommands, func(name string, c *cmdutil.Command) {
		if c.Runnable() {
			commands[name] = c
		}
	})
	return commands
}

// TestRepeatedFlags gives every flag of every command two values, under each of its names.
func TestRepeatedFlags(t *testing.T) {
	app := newCmdRoot()
	for name, c := range RunnableCommands() {
		parse := func(words ...string) (argv string, err error) {
			line, err := permute(app, slices.Concat([]string{"chancery"}, strings.Fields(name), words))
			if err != nil {
				return "", err
			}
			return strings.Join(line.argv, " "), nil
		}
		for _, f := range slices.Concat(c.Flags, app.Flags) {
			main := f.Names()[0]
			first, second := "1111", "2222"
			if !f.TakesValue() {
				first, second = "true", "false"
			}
			for _, alias := range f.Names() {
				a, b := "--"+main+"="+first, "--"+alias+"="+second
				argv, err := parse(a, b)
				if f.IsRepeatable() {
					if err != nil || !strings.Contains(argv, a+" --"+main+"="+second) {
						t.Errorf("%s %s %s: got %q, %v; want both values", name, a, b, argv, err)
					}
					continue
				}
				if err == nil || !strings.Contains(err.Error(), "--"+main+" takes one value") || cmdutil.DescribeError(err).Exit != cmdutil.ExitUsage {
					t.Errorf("%s %s %s: got %q, %v; want a usage error", name, a, b, argv, err)
				}
				if argv, err := parse(a, "--"+alias+"="+first); err != nil || strings.Count(argv, "="+first) != 1 {
					t.Errorf("%s with the same --%s twice: got %q, %v; want it once", name, alias, argv, err)
				}
				if argv, err := parse(a, "--overrides", b); err != nil || strings.Contains(argv, a) || !strings.Contains(argv, b) {
					t.Errorf("%s %s --overrides %s: got %q, %v; want only the second value", name, a, b, argv, err)
				}
				if _, err := parse("--overrides", a, b); err == nil {
					t.Errorf("%s --overrides %s %s drops a value", name, a, b)
				}
			}
		}
	}
}

func TestRepeatedEnumMayDifferInSpelling(t *testing.T) {
	if _, err := permute(newCmdRoot(), strings.Fields("chancery key revoke ci --reason keyCompromise --reason KEY_COMPROMISE")); err != nil {
		t.Error(err)
	}
}

func TestGuessesRunNoChange(t *testing.T) {
	app := newCmdRoot()
	for line, refused := range map[string]bool{
		"issue list":                       true,
		"issue LS":                         true,
		"issue revoke web.corp.test":       true,
		"cert issue help":                  true,
		"cert create show dev":             true,
		"issuer set dev --ttl 24h":         true,
		"ca update dev --ttl 24h":          true,
		"issue web.corp.test list":         false,
		"issue server":                     false,
		"issue ca":                         false,
		"cert issue --dns list":            false,
		"issuer set dev --validity 24h":    false,
		"issuer create dev --ttl 24h":      false,
		"cert issue a.test --validity 24h": false,
	} {
		_, err := permute(app, expandAliases(app, strings.Fields("chancery "+line)))
		if (err != nil) != refused {
			t.Errorf("%s: got error %v, want one: %t", line, err, refused)
		}
	}
}
