//go:build !clientonly && !windows

package servercmd

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

// announce reports success on stderr for a command that has no Session. The text format gets the
// summary, and the other formats get the receipt.
func announce(c *cli.Context, summary *output.Summary, receipt string) {
	if terminal := cmdutil.TextTerminal(cmdutil.ChosenFormat(c), c.App.Writer, c.App.ErrWriter); terminal != nil {
		_ = terminal.Print(output.View{Summary: summary}) // there is nowhere to report a closed stderr
		return
	}
	fmt.Fprint(c.App.ErrWriter, receipt)
}

func done(sentence cmdutil.Sentence, name string) *output.Summary {
	return &output.Summary{Status: output.Done, Sentence: sentence.Past(name)}
}
