package auditcmd

import (
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdLogList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "list",
		Summary: "list who changed what and why, oldest first",
		Examples: []string{
			"chancery log list --key ci",
			"chancery log list --kind key.revoked --since 30d",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("key", "filter by `KEY`").Complete(cmdutil.KeyNames),
			kindFlag(),
			cmdutil.String("principal", "filter by the `PRINCIPAL` who made the change").Complete(cmdutil.PrincipalNames),
			sinceFlag(),
			untilFlag(),
			fromFlag(),
			cmdutil.LimitFlag(),
			cmdutil.CursorFlag(),
		},
		Run: runLogList,
	}
}

// logFilter selects events. Its zero value selects all of them.
type logFilter struct {
	key, kind, principal string
	since, until         wire.Time
}

func newLogFilter(s *cmdutil.Session) (f logFilter, err error) {
	f = logFilter{key: s.String("key"), kind: s.String("kind"), principal: s.String("principal")}
	if f.kind != "" {
		if err := state.CheckEventKind(f.kind); err != nil {
			return f, cmdutil.Usagef("--kind: %v", err)
		}
	}
	if f.since, err = s.PastTime("since"); err != nil {
		return f, err
	}
	f.until, err = s.PastTime("until")
	return f, err
}

func (f logFilter) matches(e *wire.Event) bool {
	return (f.key == "" || string(e.Key) == f.key) &&
		(f.kind == "" || e.Kind == f.kind || strings.HasPrefix(e.Kind, f.kind+".")) &&
		(f.principal == "" || e.Actor == f.principal) &&
		e.At >= f.since && (f.until == 0 || e.At < f.until)
}

// searchLog passes the matching events to each. It filters in the client. Matches may be rare, so it
// reads full pages whatever --limit is.
func searchLog(s *cmdutil.Session, f logFilter, each func([]wire.LogEntry) error) (found wire.List[wire.LogEntry], _ error) {
	limit, count := s.Int("limit"), 0
	query := []client.Option{client.Query(wire.QueryFrom, fmt.Sprint(s.Uint64("from")))}
	if f == (logFilter{}) || limit < 0 { // ReadList rejects a negative limit
		return cmdutil.ReadList(s, (*client.Client).Log, each, query...)
	}
	if f.since != 0 { // spares the node the older archive files
		query = append(query, client.Query(wire.QuerySince, f.since.String()))
	}
	for cursor := s.String("cursor"); ; {
		page, err := cmdutil.Call(s, (*client.Client).Log, append(query, client.Page(wire.MaxListLimit, cursor))...)
		if err != nil {
			return found, err
		}
		found.Position, found.AsOf = page.Position, page.AsOf
		var matches []wire.LogEntry
		for _, e := range page.Items {
			if limit > 0 && count == limit {
				found.Next = wire.Text(fmt.Sprint(e.Number)) // the log's cursor is an event number
				break
			}
			if f.matches(&e.Event) {
				matches = append(matches, e)
				count++
			}
		}
		if err := each(matches); err != nil {
			return found, err
		}
		if cursor = string(page.Next); cursor == "" || found.Next != "" {
			return found, nil
		}
	}
}

func runLogList(s *cmdutil.Session) error {
	filter, err := newLogFilter(s)
	if err != nil {
		return err
	}
	printer := cmdutil.NewListPrinter(s, func(l wire.List[wire.LogEntry]) output.View { return logView(s, l) })
	defer printer.Close()
	l, err := searchLog(s, filter, printer.Add)
	if err != nil {
		return err
	}
	if printer.IsEmpty() {
		l.Warnings = unknownNames(s, filter)
		s.Warn(l.Warnings)
	}
	return printer.Print(l)
}

func logView(s *cmdutil.Session, l wire.List[wire.LogEntry]) output.View {
	v := output.View{
		Value:   l,
		Columns: 7,
		Header:  []string{"NUMBER", "AT", "KIND", "SUBJECT", "BY", "CHANGE", "REASON", "KID", "REQUEST", "DETAIL"},
	}
	for _, entry := range l.Items {
		e, number := &entry.Event, fmt.Sprint(entry.Number)
		reason := string(e.Reason)
		if s.Format == output.FormatTable && e.Detail != "" { // the table has no DETAIL column
			reason = strings.TrimPrefix(reason+": "+e.Detail, ": ")
		}
		if e.Consumer != "" && (s.Format == output.FormatTable || s.Format == output.FormatWide) {
			reason = strings.TrimSpace(fmt.Sprintf("%s (consumer %s)", reason, e.Consumer))
		}
		cells := output.EventRow(e)
		subject, change := cells[2], cells[5]
		v.AddRow(number, number, output.Time(e.At), e.Kind, subject, e.Actor, change, reason,
			output.ShortID(string(e.KID)), string(e.RequestID), e.Detail)
	}
	return v
}

// unknownNames returns a warning for each name in f that does not exist.
func unknownNames(s *cmdutil.Session, f logFilter) (warnings []string) {
	if f.key != "" && s.KeyIsMissing(f.key) {
		warnings = append(warnings, fmt.Sprintf("found no key named %q: check the name with chancery key list", f.key))
	}
	if f.principal == "" {
		return warnings
	}
	if _, err := s.Conn.Principal(s.Ctx, f.principal); wire.CodeOf(err) == wire.PrincipalNotFound {
		warnings = append(warnings, fmt.Sprintf("found no principal named %q: check the name with chancery principal list", f.principal))
	}
	return warnings
}
