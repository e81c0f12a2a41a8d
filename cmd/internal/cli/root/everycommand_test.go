package root_test

import (
	"io"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/cli/root"
	"github.com/chancery-project/chancery/transport/wire"
)

// minimalLine returns a command line with placeholders for the required arguments and flags.
func minimalLine(name string, c *cmdutil.Command, withArgs bool) string {
	words := []string{name}
	for _, arg := range strings.Fields(c.Args) {
		if withArgs && arg != "..." && !strings.HasPrefix(arg, "[") {
			words = append(words, "placeholder")
		}
	}
	for _, f := range c.Flags {
		flag := "--" + f.Names()[0]
		switch {
		case flag == "--yes", flag == "--no-wait":
			words = append(words, flag)
		case f.IsRequired() && f.FileKind() == cmdutil.NotAFile && f.Values() != nil:
			words = append(words, flag, f.Values()[0])
		case f.IsRequired():
			words = append(words, flag, "1")
		}
	}
	return strings.Join(words, " ")
}

// finished is a response that can be read as an empty list, or as a change that has taken full effect.
func finished(warnings ...string) wire.Operation {
	reached := &wire.Reached{At: 1}
	return wire.Operation{RequestID: clitest.RequestID, Reached: wire.Published, Warnings: warnings,
		Committed: reached, Fenced: reached, Settled: reached, Published: &wire.PublishedAt{}}
}

// TestEverySelectorIsUsed checks that both values of a repeated selector reach the cluster or cause an error.
func TestEverySelectorIsUsed(t *testing.T) {
	t.Chdir(t.TempDir())
	tested := 0
	for name, c := range root.RunnableCommands() {
		for _, f := range c.Flags {
			if !f.IsSelector() || f.FileKind() != cmdutil.NotAFile {
				continue
			}
			flag := f.Names()[0]
			values := []string{"2031", "2032"}
			if flag == "expires-before" {
				values = []string{"2031-06-15", "2032-06-15"}
			}
			var mu sync.Mutex
			var sent strings.Builder
			line := minimalLine(name, c, c.InsteadOfArgs != flag) + " --" + flag + " " + values[0] + " --" + flag + " " + values[1]
			got := clitest.RunUntilTimeout(t, func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				mu.Lock()
				defer mu.Unlock()
				sent.WriteString(r.URL.String() + string(body) + "\n")
				clitest.Respond(w, finished())
			}, line)
			for _, value := range values {
				if !strings.Contains(sent.String(), value) {
					t.Errorf("%s did not send %s: %+v", line, value, got)
				}
			}
			tested++
		}
	}
	if tested == 0 {
		t.Error("no command has a selector")
	}
}

// TestEveryFormatKeepsWarnings runs each command against a node whose responses all have a warning.
// If any format shows that warning, every format must have it on stderr.
func TestEveryFormatKeepsWarnings(t *testing.T) {
	const warning = "xyzzy"
	node := func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/export") {
			_, _ = io.WriteString(w, "a public key, which the command prints unread\n")
			return
		}
		time.Sleep(100 * time.Millisecond) // on the fake clock, so that a command that retries times out
		clitest.Respond(w, finished("check "+warning))
	}
	// No command may find this machine's node, keys or browser.
	for _, variable := range []string{"CHANCERY_CONFIG", "HOME", "PATH", "BROWSER", "SSH_AUTH_SOCK"} {
		t.Setenv(variable, filepath.Join(t.TempDir(), "missing"))
	}
	commands, warned := root.RunnableCommands(), 0
	for _, name := range slices.Sorted(maps.Keys(commands)) {
		c := commands[name]
		if c.Run == nil || slices.ContainsFunc(c.Flags, func(f cmdutil.Flag) bool { return f.Names()[0] == "foreground" }) {
			continue // it sends no request, or would start another process
		}
		t.Run(name, func(t *testing.T) {
			var lost []string
			shown := false
			for _, format := range slices.Concat(output.Formats, c.ExtraFormats) {
				t.Chdir(t.TempDir())
				got := clitest.RunUntilTimeout(t, node, minimalLine(name, c, true)+" -o "+format)
				shown = shown || strings.Contains(got.Stdout+got.Stderr, warning)
				if got.Code != cmdutil.ExitUsage && !strings.Contains(got.Stderr, warning) {
					lost = append(lost, format)
				}
			}
			if shown {
				warned++
			}
			if shown && len(lost) > 0 {
				t.Errorf("stderr lacks the warning with -o %s", strings.Join(lost, ", "))
			}
		})
	}
	if warned < len(commands)/4 {
		t.Errorf("only %d of %d commands accepted the node's response and showed its warning", warned, len(commands))
	}
}

func TestJSONErrorContainsWarnings(t *testing.T) {
	got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get(wire.QueryCursor) != "" {
			clitest.RespondError(wire.Denied)(w)
			return
		}
		clitest.Respond(w, wire.List[wire.Token]{Next: "more", Warnings: []string{"n2 is down"}})
	}, "token list -o json")
	if strings.Count(got.Stderr, "\n") != 1 || !strings.Contains(got.Stderr, `"warnings":["n2 is down"]`) {
		t.Errorf("got %+v, want one object with the warning", got)
	}
}
