package cmdutil

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/shell"
)

const (
	maxShown    = 500      // bytes of a failed command's output
	maxCaptured = 64 << 10 // before redaction, so that the text after a key is still shown
)

// RunHook runs a command, or nothing if there are no words. The end of ctx does not stop the
// command, because an interrupted reload could leave the server broken.
func RunHook(ctx context.Context, words []string, within time.Duration, env ...string) error {
	return RunHookOf(ctx, "--exec", words, within, env...)
}

// RunHookOf is RunHook for the command of another flag, which its errors specify.
func RunHookOf(ctx context.Context, flag string, words []string, within time.Duration, env ...string) error {
	if len(words) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), within)
	defer cancel()
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Env = append(os.Environ(), env...)
	cmd.WaitDelay = time.Second // the command's children may keep its output open
	var printed headBuffer
	cmd.Stdout, cmd.Stderr = &printed, &printed
	err := cmd.Run()
	var exit *exec.ExitError
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("%s: %s timed out after %s", flag, words[0], within)
	case errors.As(err, &exit):
		text := strings.TrimSpace(shell.Redact(string(printed.kept)))
		return fmt.Errorf("%s: %s failed with exit code %d: %s", flag, words[0], exit.ExitCode(), cmp.Or(output.Sanitize(text[:min(len(text), maxShown)]), "no output"))
	case err != nil:
		return fmt.Errorf("%s: %w", flag, err)
	}
	return nil
}

// headBuffer keeps the beginning of an output and discards the rest.
type headBuffer struct{ kept []byte }

func (h *headBuffer) Write(b []byte) (int, error) {
	h.kept = append(h.kept, b[:min(len(b), maxCaptured-len(h.kept))]...)
	return len(b), nil
}
