package api

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// allPages follows the cursors of a path that already has a query.
func allPages[T any](n *node, as, path string) (items []T) {
	n.t.Helper()
	for cursor := ""; ; {
		l := get[wire.List[T]](n.t, n.ask(as, "GET", path+cursor, nil))
		items = append(items, l.Items...)
		if l.Next == "" {
			return items
		}
		cursor = "&cursor=" + string(l.Next)
	}
}

func TestLogSearchAgreesWithLog(t *testing.T) {
	n := start(t)
	n.create(createCI)
	n.ledger.Pass(t, time.Hour)
	until := wire.Time(n.clock.At())
	for i := range searchWindow {
		n.ledger.Must(t, &command.AddPrincipal{Replace: i > 0, Principal: command.PrincipalRecord{Name: "busy", Kind: lifecycle.Service}})
	}
	if l := get[anyList](t, n.ask("admin", "GET", wire.PathLogSearch+"?key=ci", nil)); len(l.Items) != 0 || string(l.Next) != fmt.Sprint(searchWindow) {
		t.Errorf("one request read beyond its window: %d items, next %q", len(l.Items), l.Next)
	}
	log := allPages[wire.LogEntry](n, "admin", wire.PathLog+"?limit=1000")
	for query, selects := range map[string]func(wire.Event) bool{
		"limit=777":                       func(wire.Event) bool { return true },
		"limit=2&kinds=key.created,token": func(e wire.Event) bool { return e.Kind == "key.created" || strings.HasPrefix(e.Kind, "token.") },
		"key=ci&manual=true&except=instance": func(e wire.Event) bool {
			return e.Key == "ci" && e.Actor == "admin" && !strings.HasPrefix(e.Kind, "instance.")
		},
		"principal=auditor":       func(e wire.Event) bool { return e.After == "auditor" },
		"node=n1":                 func(e wire.Event) bool { return e.Node == "n1" },
		"until=" + until.String(): func(e wire.Event) bool { return e.At < until },
	} {
		var got, want []uint64
		for _, e := range allPages[wire.NumberedEvent](n, "admin", wire.PathLogSearch+"?"+query) {
			got = append(got, e.Number)
		}
		for _, e := range slices.Backward(log) {
			if selects(e.Event) {
				want = append(want, e.Number)
			}
		}
		if len(want) == 0 || !slices.Equal(got, want) {
			t.Errorf("%s: %d events, want %d", query, len(got), len(want))
		}
	}
	for _, query := range []string{"kinds=", "kinds=key,", "except=nosuch", "manual=1", "cursor=x"} {
		_ = refused(t, n.ask("admin", "GET", wire.PathLogSearch+"?"+query, nil), wire.Invalid)
	}
}

func TestDenialsNewestFirst(t *testing.T) {
	n := start(t)
	_ = refused(t, n.ask("signer", "GET", wire.PathDenials, nil), wire.Denied)
	n.create(createCI)
	_ = refused(t, n.ask("nobody", "GET", wire.PathLog, nil), wire.Denied)
	for query, want := range map[string][]string{"?limit=1": {"nobody", "signer"}, "?principal=signer": {"signer"}} {
		var got []string
		for _, r := range allPages[wire.AuditRecord](n, "auditor", wire.PathDenials+query) {
			got = append(got, r.Principal)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", query, got, want)
		}
	}
}
