package root

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// parsed returns what permute passes on for a command line, or its error.
func parsed(root *cmdutil.Command, argv []string) string {
	line, err := permute(root, argv)
	switch {
	case err != nil:
		return "error: " + err.Error()
	case line.help:
		return "help: " + line.name
	}
	return strings.Join(line.argv, " ")
}

func argvOf(line string) []string { return strings.Fields("chancery " + line) }

func TestAliases(t *testing.T) {
	root := newCmdRoot()
	for typed, meant := range map[string]string{
		"whoami":                    "auth whoami",
		"health --check":            "status --check",
		"ca list":                   "issuer list",
		"cas":                       "issuer list",
		"keys":                      "key list",
		"keys --purpose ssh":        "key list --purpose ssh",
		"list keys":                 "key list",
		"get nodes -o wide":         "node list -o wide",
		"get nodes n1":              "node show n1",
		"describe key ci":           "key show ci",
		"key info ci":               "key show ci",
		"key new ci":                "key create ci",
		"keys policy show ci":       "key policy get ci",
		"certificate list":          "cert list",
		"certificate create a.test": "cert issue a.test",
		"issue cert a.test":         "cert issue a.test",
		"cert inspect x.pem":        "cert show x.pem",
		"snapshot show s":           "snapshot inspect s",
		"user create bob":           "principal add bob",
		"verifier add eu":           "consumer register eu",
		"consumer enroll eu":        "consumer enrol eu",
		"export key ci":             "key export ci",
		"rotate key ci":             "key rotate ci",
		"rotate ci":                 "key rotate ci",
		"key sign ci app.tar":       "sign ci --in app.tar",
		"ca":                        "issuer",
		"keys --help":               "key --help",
		"help ca":                   "issuer --help",
		"help user create":          "principal add --help",

		"key list --json":                                   "key list --output json",
		"key show --json ci":                                "key show --output json ci",
		"key list --format=json":                            "key list --output json",
		"key export ci --public":                            "key export ci --format pem",
		"consumer run eu --machine a":                       "consumer run eu --instance a",
		"cert list --expires-in 7d":                         "cert list --expires-before 7d",
		"token create a --expires-in 7d":                    "token create a --ttl 7d",
		"cert sign --san a.test --san ::1":                  "cert sign --dns a.test --ip ::1",
		"cert sign --san a@b.test --san urn:a --dns c.test": "cert sign --email a@b.test --uri urn:a --dns c.test",

		"key create --name ci":                 "key create ci",
		"issuer show --issuer corp":            "issuer show corp",
		"cert show -f x.pem":                   "cert show x.pem",
		"token create --user bob":              "token create bob",
		"sign ci app.tar":                      "sign ci --in app.tar",
		"sign ci -":                            "sign ci --in -",
		"sign --key ci app.tar":                "sign ci --in app.tar",
		"sign --key jwt app.tar":               "sign jwt --in app.tar",
		"sign -key ci -in app.tar":             "sign ci -in app.tar",
		"verify ci app.tar app.sig":            "verify ci --in app.tar --sig app.sig",
		"verify-blob --key ci --signature s a": "verify ci --sig s --in a",
		"jwt verify web x.y.z":                 "jwt verify --key web x.y.z",

		// A flag before the verb is the global one, even if the command has its own.
		"idps --ca a create corp --ca b": "--ca a idp add corp --ca b",
		// The error is about the flag that is wrong.
		"key ls --json --bogus": "key list --bogus",
	} {
		if got, want := parsed(root, expandAliases(root, argvOf(typed))), parsed(root, argvOf(meant)); got != want {
			t.Errorf("%s\n got %s\nwant %s", typed, got, want)
		}
	}
}

func TestLinesWithoutAliases(t *testing.T) {
	root := newCmdRoot()
	for _, line := range []string{
		// These are valid as they are.
		"sign key --in a", "verify cert --in a --sig b", "scan keys", "init ca", "wait key", "key show list",
		"key export ci --format jwks", "cert list --name a", "--format pem key export ci", "key --owner a create ci",
		"key create ci --reason --json", "key show -- --json", "operations show", "help roles", "help key create",
		// These have no single reading.
		"ls", "renew a.pem", "rotate ca corp", "sign jwt claims.json", "sign certificate web.csr", "backup create a",
		"profile create web", "cert add a.pem", "cert verify a.pem", "key create ci --type rsa", "token create --name a",
		"sign ci a b", "sign ci a --in b", "verify ci a", "cert sign web.csr web.pem", "key show a --name b",
		"key list --json -o yaml", "key list --json=false", "key export ci --format escrow --public",
		// An unset variable must not shift the other words.
		"sign --key --in a", "sign --key= a", "key show --name", "key list --format --stale",
		// These remove something.
		"user revoke bob", "keys destroy ci", "revoke key ci", "key delete ci", "user --compromised revoke bob",
		"key revoke --name ci", "key revoke ci --json", "consumer retire eu --machine a",
		"user add bob --replace", "user grant bob --sso-only", "apply a.toml --prune", "help user revoke",
	} {
		argv := argvOf(line)
		if got, want := parsed(root, expandAliases(root, argv)), parsed(root, argv); got != want {
			t.Errorf("%s\n got %s\nwant %s", line, got, want)
		}
	}
}

var removingVerb = regexp.MustCompile(`\b(revoke|remove|destroy|drop|retire|ungrant|replace|reject|withdraw|rollback|` +
	`deactivate|suspend|quarantine|drain|orphans|rebuild|reprovision|restore|recover|seal|kill|stop|logout)\b`)

// TestRemovingCommandsHaveNoAliases tries every known word in place of each word of each command.
func TestRemovingCommandsHaveNoAliases(t *testing.T) {
	root := newCmdRoot()
	var nouns, verbs []string
	eachCommand(root.Subcommands, func(name string, c *cmdutil.Command) {
		if name == c.Name {
			nouns = append(nouns, name, name+"s")
		}
		verbs = append(verbs, c.Name)
	})
	for _, row := range nounAliases {
		nouns = append(nouns, splitList(row.from)...)
	}
	for _, row := range verbAliases {
		verbs = append(verbs, splitList(row.from)...)
	}
	var lines []string
	for _, row := range commandAliases {
		lines = append(lines, splitList(row.from)...)
	}
	slices.Sort(verbs)
	for _, verb := range slices.Compact(verbs) {
		for _, noun := range nouns {
			lines = append(lines, noun+" "+verb, verb+" "+noun)
		}
	}
	reached := map[string]bool{}
	for _, line := range lines {
		argv := argvOf(line + " --json")
		expanded := expandAliases(root, argv)
		if slices.Equal(expanded, argv) {
			continue
		}
		if got, err := permute(root, expanded); err == nil {
			reached[got.name] = true
		}
	}
	for _, name := range commandsWithAliases {
		if !reached[name] && !strings.HasPrefix(name, "key policy") {
			t.Errorf("no alias reaches %s", name)
		}
	}
	for name := range reached {
		row, flags := access.Named(name), findCommand(root, strings.Fields(name)).Flags
		if row.Emergency || row.Ends == access.Erased || removingVerb.MatchString(name) || cmdutil.FindFlag(flags, "yes") != nil {
			t.Errorf("an alias reaches %s, which removes something", name)
		}
		for _, flag := range flagNames(flags) {
			if removingVerb.MatchString(flag) && !slices.Contains(removingFlags, flag) {
				t.Errorf("an alias reaches %s --%s, which removes something", name, flag)
			}
		}
	}
}

func TestAliasTables(t *testing.T) {
	root := newCmdRoot()
	for _, row := range commandAliases {
		for _, from := range splitList(row.from) {
			if got, want := parsed(root, expandAliases(root, argvOf(from))), parsed(root, argvOf(row.to)); got != want {
				t.Errorf("%s\n got %s\nwant %s", from, got, want)
			}
		}
	}
	eachCommand(root.Subcommands, func(name string, group *cmdutil.Command) {
		for _, row := range verbAliases {
			found := slices.DeleteFunc(splitList(row.to), func(verb string) bool { return group.Subcommand(verb) == nil })
			if len(found) > 1 {
				t.Errorf("in %s, %q could mean any of %q", name, row.from, found)
			}
		}
	})
	flags := flagNames(root.Flags)
	for _, name := range commandsWithAliases {
		flags = append(flags, flagNames(findCommand(root, strings.Fields(name)).Flags)...)
	}
	for _, alias := range flagAliases {
		for _, to := range splitList(alias.to) {
			if name, _, _ := strings.Cut(to, "="); !slices.Contains(flags, name) {
				t.Errorf("%q stands for --%s, which no command with aliases has", alias.from, name)
			}
		}
	}
	for name, form := range longForms {
		for word := range strings.FieldsSeq(form) {
			if flag, isFlag := strings.CutPrefix(word, "--"); isFlag {
				f := cmdutil.FindFlag(findCommand(root, strings.Fields(name)).Flags, flag)
				if f == nil || f.FileKind() == cmdutil.OutputKind {
					t.Errorf("%s: %s is not a flag, or writes a file", name, word)
				}
			}
		}
	}
}

// FuzzAliases checks that a command line that was valid without aliases keeps its meaning.
func FuzzAliases(f *testing.F) {
	root := newCmdRoot()
	eachCommand(root.Subcommands, func(_ string, c *cmdutil.Command) {
		for _, example := range c.Examples {
			_, line, _ := strings.Cut(example, "chancery ")
			f.Add(line)
		}
	})
	f.Fuzz(func(t *testing.T, line string) {
		argv := append([]string{"chancery"}, strings.Split(line, " ")...)
		expanded := expandAliases(root, argv)
		before, err := permute(root, argv)
		if err != nil || before.help || !before.command.Runnable() {
			return
		}
		declared := before.command.Args
		given := len(before.argv) - 1 - slices.Index(before.argv, "--")
		tooMany := given > len(strings.Fields(declared)) && !strings.HasSuffix(declared, "...")
		if tooMany && before.command.RunLocal == nil {
			return
		}
		if got, want := parsed(root, expanded), parsed(root, argv); got != want {
			t.Errorf("%q\n got %s\nwant %s", line, got, want)
		}
	})
}
