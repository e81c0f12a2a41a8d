package state_test

import (
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestMigrate(t *testing.T) {
	for format := uint64(3); format < command.MinServedFormat; format++ {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			f := newFixtureWithFormat(t, format)
			dead := f.l.View().Nodes()[0]
			f.ok(&command.UpdateNode{ID: dead.ID, Addrs: dead.Addrs, MaxFormat: format, Version: dead.Version, Driver: dead.Driver})
			f.no(state.FormatRefused, &command.RaiseFormat{Format: command.MinServedFormat})
			f.no(state.Invalid, &command.Migrate{Format: command.MaxFormat})

			f.ok(&command.Migrate{Format: command.MinServedFormat})
			c := f.l.View().Cluster()
			if c.Format != command.MinServedFormat {
				t.Errorf("the format is %d", c.Format)
			}
			if (c.Format8At != 0) != (format < command.Format8) {
				t.Errorf("Format8At = %d", c.Format8At)
			}
			f.no(state.AlreadyExists, &command.Migrate{Format: command.MinServedFormat})
		})
	}
}
