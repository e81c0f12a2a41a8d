package root

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func suggestedNames(x *commandIndex, line string) string {
	var names []string
	for _, s := range x.search(line) {
		names = append(names, s.name)
	}
	return strings.Join(names, ", ")
}

func TestSearch(t *testing.T) {
	x := newCommandIndex(newCmdRoot())
	for line, want := range map[string]string{
		"whoami":                       "auth whoami",
		"keys":                         "key list",
		"get nodes":                    "node list",
		"get key ci":                   "key show",
		"key ci show":                  "key show",
		"key update ci":                "key policy set",
		"delete key ci":                "key revoke, key destroy",
		"revoke 1234":                  "key revoke, cert revoke",
		"cluster status":               "status",
		"ca init":                      "issuer create",
		"create ca corp":               "issuer create",
		"ca certificate a.test":        "cert issue",
		"certificate inspect a.pem":    "cert show",
		"cert verify a.pem":            "cert status",
		"create user bob":              "principal add",
		"generate-key-pair":            "key create",
		"sign-blob":                    "sign",
		"config use-context prod":      "context use",
		"operator raft list-peers":     "node list",
		"write pki/issue/web":          "cert issue",
		"write transit/keys/ci":        "key create",
		"write transit/keys/ci/rotate": "key rotate",
		"write transit/sign/ci":        "sign",
		"read transit/keys/ci":         "key show",
		"create root-ca corp":          "issuer create",
		"write pki/root/generate":      "issuer create",
		"list pki/roles":               "profile list",
		"read pki/crl":                 "crl fetch",
		"get jwks":                     "key export",
		"ssh cert list":                "cert list",
		"isuer lsit":                   "issuer list",
		"cluster join-token":           "node token",
		"frobnicate":                   "",
		"mode":                         "",
		"/":                            "",
	} {
		if got := suggestedNames(x, line); got != want {
			t.Errorf("%q suggests %q, want %q", line, got, want)
		}
	}
}

func TestSearchFindsEveryCommandVerbFirst(t *testing.T) {
	root := newCmdRoot()
	x := newCommandIndex(root)
	for _, group := range root.Subcommands {
		for _, verb := range cmdutil.CommandNames(group.Subcommands) {
			want := group.Name + " " + verb
			for _, line := range []string{verb + " " + group.Name + " x", group.Name + "-" + verb, group.Name + "s " + verb} {
				if got := suggestedNames(x, line); !slices.Contains(splitList(got), want) {
					t.Errorf("%q suggests %q, want %q", line, got, want)
				}
			}
		}
	}
}

func TestUsageErrors(t *testing.T) {
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	for line, want := range map[string]string{
		"sign ci app.tar app.sig":              "example: chancery sign ci --in",
		"key revoke --name ci":                 "pass NAME as an argument",
		"sign jwt --claims -":                  "chancery jwt sign",
		"export jwks ci":                       "chancery key export",
		"verify ci --sigfile s":                "did you mean --sig?",
		"cert list --within 30d":               "did you mean --expires-before?",
		"cert issue --csr r":                   "an option of: chancery cert sign",
		"key list --jq .items":                 "did you mean --output?",
		"key show":                             "example: chancery key show ci",
		"acme bind":                            "example: chancery acme bind",
		"events ci":                            "--key",
		"ssh ca create users":                  "--purpose ssh",
		"ca setup root --common-name a":        "--root --cn",
		"key create web --type jwt":            "did you mean --alg or --purpose?",
		"key create web --usage jwt":           "  token: ",
		"cert issue --san":                     "did you mean --dns or --ip?",
		"crl get corp":                         "/crl/ISSUER.pem",
		"user disable ada":                     "is permanent",
		"key update ci --auto-rotate 30d":      "rotate_every",
		"context use prod":                     "chancery context add NAME",
		"backup create FILE":                   "did you mean chancery snapshot save or chancery backup now?",
		"user revoke ada":                      "did you mean principal?",
		"key export ci --public --format jwks": "exports public keys without any flag",
		"webhook add slack":                    "example: chancery cluster set --file webhooks.json",
		"kv get password":                      "does not store secrets",

		// A line break after the word shows that nothing is suggested.
		"cert list --expires-on 30d": "--expires-on\n",
		"key create ci --wait":       "--wait\n",
		"key revoke ci --trust":      "--trust\n",
		"key rename a b":             "\"key rename\"\n",
		"key unrevoke ci":            "\"key unrevoke\"\n",
		"profile export":             "\"profile export\"\n",
	} {
		var out, errOut bytes.Buffer
		code := RunContext(t.Context(), strings.Fields("chancery "+line), nil, &out, &errOut)
		if code != cmdutil.ExitUsage || out.Len() > 0 || !strings.Contains(errOut.String(), want) {
			t.Errorf("%s: exit %d, stdout %q, stderr %q; want %q", line, code, &out, &errOut, want)
		}
	}
}

func TestVocabulary(t *testing.T) {
	root := newCmdRoot()
	var words, commands, args []string
	flags := flagNames(root.Flags)
	eachCommand(root.Subcommands, func(name string, c *cmdutil.Command) {
		words = append(words, c.Name)
		flags = append(flags, flagNames(c.Flags)...)
		args = append(args, strings.FieldsFunc(c.Args, func(r rune) bool { return r < 'A' || r > 'Z' })...)
		commands = append(commands, name)
		for _, m := range aloneFlag.FindAllStringSubmatch(strings.Join(c.Examples, " "), -1) {
			commands = append(commands, name+" --"+m[1])
		}
	})
	check := func(table []translation, existing []string) {
		for _, row := range table {
			for _, to := range splitList(row.to) {
				if !slices.Contains(existing, to) {
					t.Errorf("%q leads to %q, which does not exist or has no example", row.from, to)
				}
			}
		}
	}
	for name, note := range commandNotes {
		check([]translation{{note, name}}, commands)
	}
	check(wordSynonyms, words)
	check(phrases, commands)
	check(flagSynonyms, flags)
	check(argumentFlags, args)
}

func TestHelpExplainsEveryRole(t *testing.T) {
	page := stdoutOf(t, "help", "roles")
	for _, role := range lifecycle.Roles {
		if meaning := roleMeanings[role]; meaning == "" || !strings.Contains(page, meaning) {
			t.Errorf("help does not explain %s", role)
		}
	}
}

func TestCAFlagWithIssuerName(t *testing.T) {
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	run := func(ca string) (code int, hinted bool) {
		var out, errOut bytes.Buffer
		code = RunContext(t.Context(), []string{"chancery", "cert", "list", "--addr", "127.0.0.1:1", "--ca", ca}, nil, &out, &errOut)
		return code, strings.Contains(errOut.String(), "to select an issuer")
	}
	want, hinted := run("missing.pem")
	if hinted {
		t.Error("a file name gets the hint")
	}
	if code, hinted := run("corp"); code != want || !hinted {
		t.Errorf("got exit code %d, hint %t; want %d with the hint", code, hinted, want)
	}
}
