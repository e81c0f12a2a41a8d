// Package hook runs the commands that users configure, such as the reload of a server.
package hook

import (
	"io"
	"os"
	"os/exec"
	"strings"

	"github.com/chancery-project/chancery/fsm/shell"
)

// maxOutput is more than any private key, so that redaction sees the first line of one.
const maxOutput = 64 << 10

// Run runs cmd and returns the end of its output, without secrets. It does not wait for the
// processes that cmd starts, and they can keep writing to the output that they inherit.
func Run(cmd *exec.Cmd) (output string, err error) {
	// A pipe would have no reader after cmd has exited, so a server would die of its next write.
	file, err := os.CreateTemp("", "chancery-hook-")
	if err != nil {
		return "", cmd.Run() // a full or read-only disk must not prevent a reload
	}
	if os.Remove(file.Name()) != nil {
		defer os.Remove(file.Name()) // Windows cannot remove an open file
	}
	defer file.Close()

	cmd.Stdout = file
	cmd.Stderr = file
	err = cmd.Run()
	return strings.TrimSpace(shell.Redact(tail(file))), err
}

// tail returns the last maxOutput bytes of a file, or as many of them as it can read.
func tail(file *os.File) string {
	info, err := file.Stat()
	if err != nil {
		return ""
	}
	start := max(0, info.Size()-maxOutput)
	text, _ := io.ReadAll(io.NewSectionReader(file, start, maxOutput))
	return string(text)
}
