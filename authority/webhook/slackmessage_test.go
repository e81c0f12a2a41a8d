package webhook

import (
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/internal/reminder"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestRevocationTimeIsNoDeadline(t *testing.T) {
	got := itemLines(reminder.Item{Deadline: 1000, Revoked: true}, 2000)
	if !strings.Contains(got, "Revoked: 1970-") || strings.Contains(got, "Deadline") {
		t.Errorf("got %q, want the time of the revocation", got)
	}
}

func TestLineHasNoMention(t *testing.T) {
	for text, want := range map[string]string{
		"@everyone, a@here":   "\uff20everyone, a\uff20here",
		"@\u200beveryone":     "\uff20\u200beveryone",
		"@he\u200dre":         "\uff20he\u200dre",
		"<@U1> <@&2> <!here>": "&lt;\uff20U1&gt; &lt;\uff20&amp;2&gt; &lt;!here&gt;",
		"<@everyone>":         "&lt;\uff20everyone&gt;",
		"\n```\n@channel":     " \u02cb\u02cb\u02cb @channel", // it stays in the code block
		"carol@example.com":   "carol@example.com",
	} {
		if got := line("%s", text); got != want+"\n" {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestLongestParagraphsFit(t *testing.T) {
	l := ledgertest.New(t)
	ledgertest.Genesis(t, l)
	v, long := l.View(), strings.Repeat("x", 2000)
	item := reminder.Item{Name: long, Owners: []string{long}, Deadline: 1, Next: long}
	event := eventParagraph(&state.Leaf{Kind: state.EventKeyRevoked, Detail: long}, item, 2)
	longestHeading := line("Chancery cluster %s", long[:lifecycle.MaxNameBytes])
	if got := len(longestHeading + event.full); got > maxText {
		t.Errorf("an event has %d bytes", got)
	}
	summary := reminder.Summary{Count: 1000, First: []reminder.Item{item}, Incomplete: true, Warnings: slices.Repeat([]string{long}, 6)}
	if got := len(heading(v) + reminderParagraph(v, &lifecycle.Webhook{}, reminder.Topics[0], summary, 2).full); got > maxText {
		t.Errorf("a reminder has %d bytes", got)
	}
}
