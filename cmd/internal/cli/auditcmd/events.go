package auditcmd

import (
	"fmt"
	"math"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// NewCmdEvents returns the events command.
func NewCmdEvents() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "events",
		Category: cmdutil.CategoryAudit,
		Summary:  "list or follow cluster events",
		Examples: []string{
			"chancery events --follow",
			"chancery events --kind key.revoked -o json",
		},
		Flags: []cmdutil.Flag{
			cmdutil.Bool("follow", "stream events until interrupted; with -o json, print one event per line").Alias("f"),
			cmdutil.String("from", "start after the event with this `ID`, such as 1-1902").AllowEmpty(),
			cmdutil.String("key", "filter by `KEY`").Query(wire.QueryKey).Complete(cmdutil.KeyNames),
			kindFlag().Query(wire.QueryKind),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: runEvents,
	}
}

func runEvents(s *cmdutil.Session) error {
	filter, err := s.Filters()
	if err != nil {
		return err
	}
	if s.Bool("follow") {
		return followEvents(s, filter)
	}
	return cmdutil.PrintList(s, cmdutil.WithArg((*client.Client).Events, s.String("from")), output.EventListView, filter...)
}

func followEvents(s *cmdutil.Session, filter []client.Option) error {
	c, err := s.Client()
	if err != nil {
		return err
	}
	s.RunUntilStopped()
	// A stream has no warnings, so request the empty page after the log's end. Watch reports any error.
	if page, err := c.Events(s.Ctx, "", client.Page(1, fmt.Sprint(int64(math.MaxInt64))), client.Patience(time.Second)); err == nil {
		s.Warn(page.Warnings)
	}
	for e, err := range c.Watch(s.Ctx, s.String("from"), filter...) {
		switch {
		case err != nil && s.Context.Context.Err() != nil:
			return nil // the user stopped it
		case err != nil:
			return err
		}
		if err := printEvent(s, &e); err != nil {
			return fmt.Errorf("write the event: %w", err)
		}
	}
	return nil
}

func printEvent(s *cmdutil.Session, e *wire.Event) error {
	if s.Format == output.FormatJSON {
		return output.EncodeJSON(s.Out, e, "")
	}
	cells := output.EventRow(e)
	_, err := fmt.Fprintln(s.Out, output.Sanitize(fmt.Sprintf("%s  %-20s %s  %s  %s", cells[0], cells[1], output.OrDash(cells[2]), output.OrDash(cells[5]), cells[4])))
	return err
}

func kindFlag() cmdutil.Flag {
	return cmdutil.String("kind", "filter by event `KIND`, such as key.revoked, or by a group of kinds, such as 'key'").
		Complete(state.EventKinds)
}

func sinceFlag() cmdutil.Flag {
	return cmdutil.PastTime("since", "start at `TIME`")
}

func untilFlag() cmdutil.Flag {
	return cmdutil.PastTime("until", "stop before `TIME`")
}
