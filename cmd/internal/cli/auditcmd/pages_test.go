package auditcmd_test

import (
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// awkwardTexts resemble the structure of each format, or change a table's width.
var awkwardTexts = []string{"a", "", "x\n  ]\nnext: 1\n\n", "\n[[items]]\n[position]\n", "=1+1, \"<b>\"", "\u2028é\x1b", strings.Repeat("long text ", 20), "- z\n"}

// inPages serves what page returns for each range of at most size items.
func inPages(count, size int, page func(start, end int, next wire.Text) any) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		start, _ := strconv.Atoi(r.FormValue(wire.QueryCursor)) // 0 if absent
		end, next := count, wire.Text("")
		if start+size < count {
			end = start + size
			next = wire.Text(strconv.Itoa(end))
		}
		clitest.Respond(w, page(start, end, next))
	}
}

func listPages[T any](items []T) func(start, end int, next wire.Text) any {
	return func(start, end int, next wire.Text) any {
		return wire.List[T]{Items: items[start:end], Next: next, Position: &wire.Position{Epoch: 1}, AsOf: 5, Warnings: []string{"a warning"}}
	}
}

func TestPagesDoNotChangeOutput(t *testing.T) {
	var events []wire.Event
	var entries []wire.LogEntry
	var certificates []wire.Certificate
	var uses []wire.SignatureUse
	for i, text := range awkwardTexts {
		event := wire.Event{ID: "1-" + strconv.Itoa(i), Kind: "key.created", Actor: text, Detail: text, Data: map[string]any{"items": []any{map[string]any{"z": text}}}}
		events = append(events, event)
		entries = append(entries, wire.LogEntry{Number: uint64(i), Leaf: text, Event: event})
		certificates = append(certificates, wire.Certificate{Serial: strconv.Itoa(i), Requester: text})
		uses = append(uses, wire.SignatureUse{RequestID: strconv.Itoa(i), Caller: text})
	}
	for line, page := range map[string]func(start, end int, next wire.Text) any{
		"events":              listPages(events),
		"key history ci":      listPages(events),
		"log list":            listPages(entries),
		"log list --kind key": listPages(entries),
		"cert list":           listPages(certificates),
		"report signatures ci": func(start, end int, next wire.Text) any {
			return wire.SignatureReport{Complete: true, Items: uses[start:end], Next: next, OpenUses: uses[:1], Callers: []wire.CallerCount{{Caller: "ci"}}}
		},
	} {
		for _, format := range output.Formats {
			want := clitest.Run(t, inPages(len(awkwardTexts), len(awkwardTexts), page), line+" -o "+format)
			got := clitest.Run(t, inPages(len(awkwardTexts), 3, page), line+" -o "+format)
			if got != want || got.Code != 0 || got.Stdout == "" {
				t.Errorf("%s -o %s:\ngot  %+v\nwant %+v", line, format, got, want)
			}
		}
	}
}

func TestListLargerThanItsBuffer(t *testing.T) {
	events := make([]wire.Event, 30)
	for i := range events {
		events[i] = wire.Event{ID: "1-" + strconv.Itoa(i), Detail: strings.Repeat("x", 50_000+i)}
	}
	dir := t.TempDir()
	for _, format := range []string{output.FormatWide, output.FormatJSON} {
		for _, temp := range []string{dir, filepath.Join(dir, "absent")} {
			t.Run(format, func(t *testing.T) {
				t.TempDir() // creates the parent of the later ones while TMPDIR is usable
				t.Setenv("TMPDIR", temp)
				want := clitest.Run(t, inPages(len(events), len(events), listPages(events)), "events -o "+format)
				got := clitest.Run(t, inPages(len(events), 4, listPages(events)), "events -o "+format)
				if got != want || got.Code != 0 {
					t.Errorf("TMPDIR=%s: got exit code %d and %d bytes, want %d bytes", temp, got.Code, len(got.Stdout), len(want.Stdout))
				}
			})
		}
	}
}

func TestFailedListPrintsNothing(t *testing.T) {
	got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue(wire.QueryCursor) == "4" {
			failing(wire.Denied)(w, r)
			return
		}
		clitest.Pages(make([]wire.Event, 6))(w, r)
	}, "events -o csv")
	if got.Code != 1 || got.Stdout != "" {
		t.Errorf("got %+v", got)
	}
}
