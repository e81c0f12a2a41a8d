package root

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// TestOutputFlags checks that a Session knows each output file, which it finds by the kind of its flag.
func TestOutputFlags(t *testing.T) {
	var walk func(name string, c *cmdutil.Command)
	walk = func(name string, c *cmdutil.Command) {
		for _, f := range c.Flags {
			isOutput := f.FileKind() == cmdutil.OutputKind
			if strings.HasPrefix(f.Usage(), "write ") && strings.HasSuffix(f.Synopsis(), " FILE") && !isOutput {
				t.Errorf("%s %s must be declared with cmdutil.OutputFile", name, f.Synopsis())
			}
			if isOutput && c.Run == nil {
				t.Errorf("%s has the output flag %s, so it must use Run instead of RunLocal", name, f.Synopsis())
			}
		}
		for _, sub := range c.Subcommands {
			walk(name+" "+sub.Name, sub)
		}
	}
	walk("chancery", newCmdRoot())
}
