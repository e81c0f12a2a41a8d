package operation_test

import (
	"bytes"
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/creack/pty"

	"github.com/chancery-project/chancery/cmd/internal/cli/root"
	"github.com/chancery-project/chancery/transport/wire"
)

type redirection int

const (
	redirectNothing redirection = iota
	redirectStdout
	redirectStderr
)

// runOnTerminal returns what a change that waits for approval prints on the screen, and into the file
// of a redirected stream.
func runOnTerminal(t *testing.T, redirect redirection, flags ...string) (screen, file string) {
	t.Helper()
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	node := httptest.NewServer(respondWith(func() *wire.Operation {
		return &wire.Operation{RequestID: "r-1", Verb: "resume", Key: "ci", Status: wire.PendingApproval, Proposal: "p-1", Needs: 1}
	}))
	defer node.Close()
	master, tty, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer master.Close()
	shown := make(chan []byte, 1)
	go func() {
		text, _ := io.ReadAll(master) // Linux ends the stream with EIO
		shown <- text
	}()
	var redirected bytes.Buffer
	var stdout, stderr io.Writer = tty, tty
	switch redirect {
	case redirectStdout:
		stdout = &redirected
	case redirectStderr:
		stderr = &redirected
	}
	args := append([]string{"chancery", "key", "resume", "ci", "--addr", node.URL}, flags...)
	if code := root.RunContext(t.Context(), args, strings.NewReader(""), stdout, stderr); code != 6 {
		t.Errorf("exit code %d", code)
	}
	if err := tty.Close(); err != nil {
		t.Fatal(err)
	}
	return string(<-shown), redirected.String()
}

func TestTextIsTheDefaultOnlyOnATerminal(t *testing.T) {
	const sentence, receipt, pipedError = "is waiting for 1 approval.", "reached:", "chancery: waiting for approval"
	t.Setenv("CHANCERY_OUTPUT", "")
	if screen, _ := runOnTerminal(t, redirectNothing); !strings.Contains(screen, sentence) || strings.Contains(screen, pipedError) {
		t.Errorf("on a terminal: %q", screen)
	}
	if screen, _ := runOnTerminal(t, redirectNothing, "-o", "table"); !strings.Contains(screen, receipt) || !strings.Contains(screen, pipedError) {
		t.Errorf("with -o table: %q", screen)
	}
	if screen, file := runOnTerminal(t, redirectStdout); !strings.Contains(file, receipt) || !strings.HasPrefix(screen, pipedError) {
		t.Errorf("with stdout in a file: %q and %q", screen, file)
	}
	if screen, file := runOnTerminal(t, redirectStderr); !strings.Contains(screen, sentence) || !strings.HasPrefix(file, pipedError) {
		t.Errorf("with stderr in a file: %q and %q", screen, file)
	}
}

func TestColorAndSymbolsFollowTheEnvironment(t *testing.T) {
	for _, c := range []struct{ term, noColor, locale, want string }{
		{"xterm", "", "en_US.UTF-8", "\x1b[33m…\x1b[0m The"},
		{"xterm", "1", "C.utf8", "… The"},
		{"dumb", "", "C", "... The"},
	} {
		t.Setenv("TERM", c.term)
		t.Setenv("NO_COLOR", c.noColor)
		t.Setenv("LC_ALL", c.locale)
		screen, _ := runOnTerminal(t, redirectNothing, "-o", "text")
		if !strings.HasPrefix(screen, c.want) || strings.Contains(screen, "\x1b") != strings.Contains(c.want, "\x1b") {
			t.Errorf("%+v: %q", c, screen)
		}
	}
}
