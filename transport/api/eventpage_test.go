package api

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestPagesOfLargeEventsAreLimitedBySize(t *testing.T) {
	c := newPKICluster(t)
	from := c.ledger.View().Position().LogSize
	const events = 900
	for n := range events {
		id := lifecycle.UntrackedID{KID: c.pki.Root.KID, Serial: lifecycle.RawSerial(fmt.Sprintf("01%062x", n))}
		comment := strings.Repeat(`"`, command.MaxTextBytes) // quoting doubles it
		c.ledger.Must(t, &command.RevokeCertificates{Untracked: []command.UntrackedItem{{ID: id, Reason: lifecycle.Superseded, Comment: comment}}})
	}
	query := fmt.Sprintf("?limit=1000&cursor=%d", from)
	log := get[wire.List[wire.LogEntry]](t, c.ask("admin", "GET", wire.PathLog+query, nil))
	if n := len(log.Items); n >= events || string(log.Next) != fmt.Sprint(from+uint64(n)) {
		t.Errorf("log: %d entries, next cursor %q", n, log.Next)
	}
	if page := get[wire.List[wire.Event]](t, c.ask("admin", "GET", wire.PathEvents+query, nil)); page.Next != log.Next {
		t.Errorf("events: next cursor %q, want %q", page.Next, log.Next)
	}
}
