package cmdutil

import (
	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

// WithLocalSession lets a RunLocal command read files and prompt as other commands do. The session has
// no cluster and no time limit. fileFlags are the flags whose files it reads.
func WithLocalSession(c *cli.Context, fileFlags []Flag, f func(*Session) error) error {
	return f(&Session{Context: c, In: c.App.Reader, Out: c.App.Writer, ErrOut: c.App.ErrWriter, Format: output.FormatTable, Ctx: c.Context, cancel: func() {}, flags: fileFlags})
}
