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

	"github.com/chancery-project/chancery/authority/hook"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

// maxShown is the number of bytes of a failed command's output that its error contains.
const maxShown = 500

// ExecFlag declares --exec, a shell command for RunHook.
func ExecFlag(usage string) Flag { return String("exec", usage).Alias("exec-shell") }

// RunHook runs the shell command of --exec, or nothing if line is empty. The end of ctx does not stop
// the command, because an interrupted reload could leave the server broken.
func RunHook(ctx context.Context, line string, within time.Duration, env ...string) error {
	return RunHookOf(ctx, "--exec", line, within, env...)
}

// RunHookOf is RunHook for the command of another flag, which its errors specify.
func RunHookOf(ctx context.Context, flag, line string, within time.Duration, env ...string) error {
	if IsEmpty(line) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), within)
	defer cancel()
	cmd := hook.Shell(ctx, line)
	cmd.Env = append(os.Environ(), env...)
	if !IsTerminal(os.Stdin) { // in another process group, sudo could not prompt for a password
		hook.UseOwnGroup(cmd)
	}
	text, err := hook.Run(cmd)
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		return fmt.Errorf("%s: the command timed out after %s", flag, within)
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		end := strings.ToValidUTF8(text[max(0, len(text)-maxShown):], "")
		return fmt.Errorf("%s: the command failed with exit code %d: %s", flag, exit.ExitCode(), cmp.Or(output.Sanitize(end), "no output"))
	}
	return fmt.Errorf("%s: %w", flag, err)
}
