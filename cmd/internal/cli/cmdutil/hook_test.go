//go:build !windows

package cmdutil

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestExecute(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	stop() // a request to stop does not end it
	for line, want := range map[string]string{
		"":                             "",
		"true":                         "",
		`test "$X" = "1 2"`:            "",
		"true && exit 4":               "exit code 4: no output",
		`echo no such server; exit 3`:  "exit code 3: no such server",
		"sleep 3600":                   "timed out after",
		"/nonexistent/program":         "exit code 127",
		"yes | head -c 100000; exit 1": "exit code 1",
	} {
		timeout := time.Minute
		if line == "sleep 3600" {
			timeout = 100 * time.Millisecond
		}
		err := RunHook(ctx, line, timeout, "X=1 2")
		if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || len(err.Error()) > 2*maxShown) {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func TestHookErrorOmitsPrivateKey(t *testing.T) {
	key := "-----BEGIN PRIVATE KEY-----\n" + strings.Repeat("c2VjcmV0\n", maxShown) + "-----END PRIVATE KEY-----"
	err := RunHook(t.Context(), `echo "$KEY"; echo no such file; exit 1`, time.Minute, "KEY="+key)
	if err == nil || strings.Contains(err.Error(), "c2Vj") || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("got %v, want the cause without the key", err)
	}
}

func TestHookLeavesItsServerRunning(t *testing.T) {
	dir := t.TempDir()
	start, done := filepath.Join(dir, "start"), filepath.Join(dir, "done")
	for _, fifo := range []string{start, done} {
		if err := syscall.Mkfifo(fifo, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	// The server writes to its output only after the hook has returned.
	const line = `(exec 3>"$DONE"; cat "$START" && echo survived >&3) &`
	if err := RunHook(t.Context(), line, time.Minute, "START="+start, "DONE="+done); err != nil {
		t.Fatal(err)
	}
	go func() { _ = os.WriteFile(start, []byte("a log line\n"), 0o600) }()
	if got, err := os.ReadFile(done); err != nil || string(got) != "survived\n" {
		t.Errorf("the server reported %q, %v; want it to survive a write", got, err)
	}
}

func TestHookRunsWithoutTemporaryDirectory(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	if err := RunHook(t.Context(), "echo reloaded", time.Minute); err != nil {
		t.Error(err)
	}
}
