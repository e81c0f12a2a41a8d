package webhook

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/internal/reminder"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Slack allows 3,000 characters in a section. These limits count bytes after escaping. maxText leaves
// room for the code fence, and holds a heading and the five lines of any paragraph.
const (
	maxText = 2990
	maxLine = 500
)

// escaper escapes Slack's control characters. A backtick has no escape, and could end the code block,
// so it becomes a similar character.
var escaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "`", "\u02cb")

// line returns one escaped line of a message. All text passes through it.
func line(format string, args ...any) string {
	text := userinput.Redact(fmt.Sprintf(format, args...))
	var b strings.Builder
	for _, r := range background.Line(text, len(text)) {
		escaped := escaper.Replace(string(r))
		if b.Len()+len(escaped) > maxLine {
			b.WriteString("...")
			break
		}
		b.WriteString(escaped)
	}
	return b.String() + "\n"
}

// slackBody encodes a message that consists of the results of line. Escaping alone would still let Slack
// turn bare URLs and @names into links; verbatim and parse prevent that. The top-level text is for
// push notifications.
func slackBody(text string) ([]byte, error) {
	type object = map[string]any
	section := object{"type": "mrkdwn", "verbatim": true, "text": "```\n" + text + "```"}
	return json.Marshal(object{
		"text":         text,
		"blocks":       []object{{"type": "section", "text": section}},
		"mrkdwn":       false,
		"parse":        "none",
		"unfurl_links": false,
		"unfurl_media": false,
	})
}

func heading(v *state.View) string { return line("Chancery cluster %s", v.Cluster().Name) }

func itemLines(item reminder.Item, now lifecycle.Instant) string {
	text := line("Owner: %s", cmp.Or(strings.Join(item.Owners, ", "), "none"))
	switch {
	case item.Revoked && item.Deadline != 0:
		text += line("Revoked: %s", item.Deadline)
	case item.Deadline > now:
		text += line("Deadline: %s", item.Deadline)
	case item.Deadline != 0:
		text += line("Deadline: %s (overdue)", item.Deadline)
	}
	return text + line("Next: %s", item.Next)
}

func eventParagraph(l *state.Leaf, item reminder.Item, now lifecycle.Instant) string {
	origin := fmt.Sprintf("By %s at %s", cmp.Or(string(l.Person), l.Actor), l.At)
	for _, detail := range []string{l.Reason, l.Detail} {
		if detail != "" {
			origin += "; " + detail
		}
	}
	return line("%s", strings.TrimSuffix(l.Kind+": "+item.Name, ": ")) + line("%s", origin) + itemLines(item, now)
}

// reminderMessage lists as many items as fit into one message.
func reminderMessage(v *state.View, w *lifecycle.Webhook, t reminder.Topic, s reminder.Summary, now lifecycle.Instant) string {
	more := func(n int) string { return "\n" + line("And %d more: %s", n, t.Command(w)) }
	text, left := heading(v)+line("%s: %d", t.Title, s.Count), s.Count
	if s.Incomplete {
		text += line("Warning: the list is incomplete, because the leader could not read it. See its log, and run: %s", t.Command(w))
	}
	for _, warning := range s.Warnings {
		text += line("Warning: %s", warning)
	}
	for _, item := range s.First {
		longer := text + "\n" + line("%s", item.Name) + itemLines(item, now)
		if len(longer)+len(more(left)) > maxText {
			break
		}
		text = longer
		left--
	}
	if left > 0 {
		text += more(left)
	}
	return text
}

// pack joins paragraphs into as few messages as possible.
func pack(v *state.View, paragraphs []string) (messages []string) {
	for _, p := range paragraphs {
		if len(messages) == 0 || len(messages[len(messages)-1])+1+len(p) > maxText {
			messages = append(messages, heading(v))
		}
		messages[len(messages)-1] += "\n" + p
	}
	return messages
}
