package root

import (
	"testing"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// A change is a command that accepts --plan, or whose row in the access table adds a log entry.
func TestEveryChangeHasASentence(t *testing.T) {
	changes := 0
	var check func(name string, c *cmdutil.Command)
	check = func(name string, c *cmdutil.Command) {
		row := access.Named(name)
		isChange := c.Mutates || (c.Runnable() && row != nil && row.Kind != 0)
		if isChange {
			changes++
		}
		switch {
		case c.Sentence != "":
			if err := c.Sentence.Check(); err != nil {
				t.Errorf("chancery %s: %v", name, err)
			}
		case isChange:
			t.Errorf("chancery %s changes something, but has no Sentence", name)
		}
		if c.OnNode != nil {
			check(name, c.OnNode)
		}
		for _, sub := range c.Subcommands {
			check(name+" "+sub.Name, sub)
		}
	}
	for _, c := range newCmdRoot().Subcommands {
		check(c.Name, c)
	}
	if changes == 0 {
		t.Error("the command table has no changes")
	}
}
