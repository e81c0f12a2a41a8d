package hook

import (
	"context"
	"os/exec"
	"syscall"
)

// Shell returns a command that runs line with the system's shell.
func Shell(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "cmd")
	// cmd.exe does not understand Go's quoting. With /S, it removes only the outer quotes.
	cmd.SysProcAttr = &syscall.SysProcAttr{CmdLine: `cmd /D /S /C "` + line + `"`}
	return cmd
}

// UseOwnGroup does nothing on Windows.
func UseOwnGroup(*exec.Cmd) {}
