//go:build !clientonly && !windows

package servercmd

import (
	"os"
	"os/exec"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/cmd/dev"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/shell"
)

// devTerminal returns the printer for the messages of the dev commands, or nil if the format is not text.
func devTerminal(c *cli.Context) *output.Terminal {
	return cmdutil.TextTerminal(cmdutil.ChosenFormat(c), c.App.Writer, c.App.ErrWriter)
}

// announceDev prints a summary in the text format. It returns false for the other formats.
func announceDev(c *cli.Context, summary *output.Summary) bool {
	terminal := devTerminal(c)
	if terminal != nil {
		_ = terminal.Print(output.View{Summary: summary}) // there is nowhere to report a closed stderr
	}
	return terminal != nil
}

func startDevProgress(c *cli.Context) *cmdutil.Progress {
	if devTerminal(c) == nil {
		return &cmdutil.Progress{}
	}
	return cmdutil.StartProgress(c.App.ErrWriter, "starting the nodes")
}

// runningSummary reports that the cluster is ready, and lists the first commands to try.
func runningSummary(c *cli.Context, binary string) *output.Summary {
	nodes := output.Count(c.Int("nodes"), "node")
	if c.Bool("demo") {
		nodes += ", with a certificate authority named " + dev.DemoIssuer
	}
	summary := &output.Summary{Status: output.Done, Sentence: startedDev.Past(nodes)}
	if c.Bool("detach") {
		summary.AddField("Set up this shell:", shellSetup(c.String("dir"), binary))
	} else {
		summary.AddField("In another terminal:", shellSetup(c.String("dir"), binary))
	}
	if c.Bool("demo") {
		summary.AddField("Issue a certificate:", "chancery cert issue web.test")
	} else {
		summary.AddField("Create a key:", "chancery key create hello --purpose artifact --owner me --reason test")
	}
	summary.AddField("Open the console:", "chancery console")
	if c.Bool("detach") {
		summary.AddField("Stop the cluster:", "chancery dev stop --dir "+shell.Quote(c.String("dir")))
	}
	return summary
}

// shellSetup returns the commands that point a shell at the cluster, and put this program on its PATH.
func shellSetup(dir, binary string) string {
	line := ". " + shell.Quote(filepath.Join(dir, "env"))
	if found, err := exec.LookPath("chancery"); err == nil && cmdutil.SameFile(found, binary) {
		return line
	}
	binDir := filepath.Dir(binary)
	if cwd, err := os.Getwd(); err == nil {
		if relative, err := filepath.Rel(cwd, binDir); err == nil && filepath.IsLocal(relative) {
			return line + "; PATH=$PWD/" + shell.Quote(relative) + ":$PATH"
		}
	}
	return line + "; PATH=" + shell.Quote(binDir) + ":$PATH"
}
