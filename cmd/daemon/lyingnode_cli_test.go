//go:build linux && extended

package daemon_test

import (
	"github.com/chancery-project/chancery/cmd/daemon"
	"github.com/chancery-project/chancery/cmd/internal/cli/root"
)

// The CLI imports package daemon, so that package's own tests cannot import the CLI.
func init() { daemon.RunCLI = root.RunContext }
