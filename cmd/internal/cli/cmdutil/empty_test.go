package cmdutil

import (
	"testing"

	"github.com/urfave/cli/v2"
)

func TestSparseListNeedsOneItem(t *testing.T) {
	f := StringSlice("addr", "").SparseList()
	for value, valid := range map[string]bool{"a:1,": true, ",a:1,,b:1": true, ",": false, " , ,": false} {
		if err := f.CheckEmpty(value); (err == nil) != valid {
			t.Errorf("CheckEmpty(%q) = %v", value, err)
		}
	}
}

func TestEmptyVariableIsUnset(t *testing.T) {
	for value, want := range map[string]string{"": "default", "other": "other"} {
		t.Setenv("CHANCERY_TEST_DIR", value)
		var got string
		app := &cli.App{
			Flags:  []cli.Flag{String("dir", "").Default("default").Env("CHANCERY_TEST_DIR").build()},
			Action: func(c *cli.Context) error { got = c.String("dir"); return nil },
		}
		if err := app.Run([]string{"test"}); err != nil || got != want {
			t.Errorf("with the variable set to %q, --dir is %q, want %q; error: %v", value, got, want, err)
		}
	}
}
