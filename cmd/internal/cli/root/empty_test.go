package root

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// acceptsEmpty lists every flag that takes an empty value. A name without a command stands for
// all commands in which the flag is optional.
var acceptsEmpty = []string{
	// Descriptions, which decide nothing.
	"--comment", "consumer register --contact", "consumer enrol --label", "token create --label",
	"node quarantine --reason", "node drain --reason", "node resume --reason", "node remove --reason",
	"node rebuild --reason", "node orphans --reason",
	// The position of a loop's first request.
	"--cursor", "events --from",
	// The systemd units pass an optional hook.
	"cert renew --exec", "consumer run --exec", "crl fetch --exec", "ssh renew --exec",
	// A cluster of one node has no other nodes.
	"recover --gone",
	// The default grants nothing, and scripts pass '' to select it.
	"--cn", "--organization", "sign --format", "key list --purpose",
	// The help describes ''.
	"issuer set --acme", "issuer set --acme-challenges", "issuer set --acme-terms",
	"consumer register --probe-as", "consumer register --probe-dns", "consumer register --probe-uri",
	"consumer register --probe-audience", "consumer register --probe-issuer",
}

// TestEmptyFlagValues gives every flag of every command the values that an unset variable leaves.
func TestEmptyFlagValues(t *testing.T) {
	app, unused := newCmdRoot(), slices.Clone(acceptsEmpty)
	eachCommand(app.Subcommands, func(name string, c *cmdutil.Command) {
		if !c.Runnable() {
			return
		}
		parse := func(words ...string) string {
			if _, err := permute(app, slices.Concat([]string{"chancery"}, strings.Fields(name), words)); err != nil {
				return err.Error()
			}
			return ""
		}
		for _, f := range slices.Concat(c.Flags, app.Flags) {
			if !f.TakesValue() {
				continue
			}
			flag := "--" + f.Names()[0]
			listed := func(entry string) bool { return entry == flag || entry == name+" "+flag }
			want := flag + " must not be empty"
			if !f.IsRequired() && slices.ContainsFunc(acceptsEmpty, listed) {
				want, unused = "", slices.DeleteFunc(unused, listed)
			}
			for _, alias := range f.Names() {
				for _, words := range [][]string{{"--" + alias, ""}, {"--" + alias + "="}, {"-" + alias, " \t\n"}, {"--" + alias, "x", "--overrides", "--" + alias, ""}} {
					if got := parse(words...); got != want {
						t.Errorf("%s %q: got error %q, want %q", name, words, got, want)
					}
				}
			}
			for _, next := range []string{"--plan", "--dry-run", "-plan", "--plan=true", "-o", "-h", flag} {
				if got := parse(flag, next); !strings.Contains(got, "flag "+flag+" needs a value") {
					t.Errorf("%s %s %s: got error %q, want a missing value", name, flag, next, got)
				}
				if got := parse(flag + "=" + next); got != "" {
					t.Errorf("%s %s=%s: %s", name, flag, next, got)
				}
			}
		}
	})
	if len(unused) > 0 {
		t.Errorf("no such flags: %q", unused)
	}
}

func TestEmptyArguments(t *testing.T) {
	eachCommand(newCmdRoot().Subcommands, func(name string, c *cmdutil.Command) {
		declared := strings.Fields(c.Args)
		for i := range declared {
			args := slices.Repeat([]string{"x"}, len(declared))
			args[i] = ""
			// Only the check of the arguments may run.
			stub := &cmdutil.Command{Name: "stub", Args: c.Args, Run: func(*cmdutil.Session) error { return nil }}
			app := &cmdutil.Command{Name: "chancery", Subcommands: []*cmdutil.Command{stub}}
			var out bytes.Buffer
			err := execute(context.Background(), app, append([]string{"chancery", "stub"}, args...), nil, &out, &out)
			if err == nil || !strings.Contains(err.Error(), "must not be empty") {
				t.Errorf("%s %q: got %v, want an empty argument", name, args, err)
			}
		}
	})
}
