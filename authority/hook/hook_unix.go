//go:build !windows

package hook

import (
	"context"
	"os/exec"
	"syscall"
)

// Shell returns a command that runs line with the system's shell.
func Shell(ctx context.Context, line string) *exec.Cmd {
	return exec.CommandContext(ctx, "/bin/sh", "-c", line)
}

// UseOwnGroup gives cmd its own process group, so that the end of its context also stops its children.
func UseOwnGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}
