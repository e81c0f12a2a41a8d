package webhook

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/internal/reminder"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Discord allows 2,000 characters in a message, and Slack 3,000 in a section. These limits count bytes after
// escaping. maxText leaves room for the code fence, and holds a heading and any paragraph, which has
// at most four long lines.
const (
	maxText = 1990
	maxLine = 440
)

// discordMention matches the mentions that Discord may find even in a code block. Invisible characters
// do not break one.
var discordMention = regexp.MustCompile(`<\p{Cf}*@|@([a-z]*\p{Cf}|everyone|here)`)

// escaper escapes Slack's control characters. A backtick has no escape, and could end the code block,
// so it becomes a similar character.
var escaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "`", "\u02cb")

// line returns one escaped line of a message. All text passes through it.
func line(format string, args ...any) string {
	text := userinput.Redact(fmt.Sprintf(format, args...))
	text = discordMention.ReplaceAllStringFunc(text, func(mention string) string {
		return strings.Replace(mention, "@", "\uff20", 1) // the fullwidth @
	})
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
// turn bare URLs and @names into links; verbatim and parse prevent that. Slack uses the top-level text only for
// push notifications. Mattermost and Discord ignore the other fields, so that text needs the code fence too.
func slackBody(text string) ([]byte, error) {
	type object = map[string]any
	text = "```\n" + text + "```"
	section := object{"type": "mrkdwn", "verbatim": true, "text": text}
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

// A paragraph is the smallest part of a message: an event, a number of unlisted events, or a reminder.
// Its texts follow the heading or another paragraph.
type paragraph struct {
	full  string
	short string // without the free text, such as reasons and owners, which a server may filter

	kind  string
	index uint64 // the log entry of a single event, and otherwise 0
	count uint64 // how many events or reminders are lost if it is skipped
}

// A message is the paragraphs of one request.
type message []paragraph

func (m message) text(v *state.View) string {
	text := heading(v)
	for _, p := range m {
		text += p.full
	}
	return text
}

func shortText(title, next string) string {
	return title + line("Details omitted, because the chat server refused them.") + line("Next: %s", next)
}

// skipNotice has no variable part, so a server that refuses it would refuse any message.
func skipNotice() string {
	return line("Chancery skipped a message, because the chat server refused it.") + line("Next: chancery status")
}

func eventParagraph(l *state.Leaf, item reminder.Item, now lifecycle.Instant) paragraph {
	origin := fmt.Sprintf("By %s at %s", cmp.Or(string(l.Person), l.Actor), l.At)
	for _, detail := range []string{l.Reason, l.Detail} {
		if detail != "" {
			origin += "; " + detail
		}
	}
	title := "\n" + line("%s", strings.TrimSuffix(l.Kind+": "+item.Name, ": "))
	return paragraph{
		full:  title + line("%s", origin) + itemLines(item, now),
		short: shortText(title, item.Next),
		kind:  l.Kind,
		index: l.Index,
		count: 1,
	}
}

// moreParagraph stands for n events that a batch does not list.
func moreParagraph(kind string, n int) paragraph {
	text := moreLine(n, listCommand(kind))
	return paragraph{full: text, short: text, kind: kind, count: uint64(n)}
}

func moreLine(n int, command string) string { return "\n" + line("And %d more: %s", n, command) }

// reminderParagraph lists as many warnings and items as fit into one message.
func reminderParagraph(v *state.View, w *lifecycle.Webhook, t reminder.Topic, s reminder.Summary, now lifecycle.Instant) paragraph {
	title := line("%s: %d", t.Title, s.Count)
	if s.Incomplete {
		title += line("Warning: the list is incomplete, because the leader could not read it. See its log, and run: %s", t.Command(w))
	}
	text, left := title, s.Count
	room := maxText - len(heading(v)) - len(moreLine(left, t.Command(w)))
	for _, warning := range s.Warnings {
		if longer := text + line("Warning: %s", warning); len(longer) <= room {
			text = longer
		}
	}
	for _, item := range s.First {
		longer := text + "\n" + line("%s", item.Name) + itemLines(item, now)
		if len(longer) > room {
			break
		}
		text = longer
		left--
	}
	if left > 0 {
		text += moreLine(left, t.Command(w))
	}
	return paragraph{full: text, short: shortText(title, t.Command(w)), kind: string(t.Kind), count: 1}
}

// pack joins paragraphs into as few messages as possible.
func pack(v *state.View, paragraphs []paragraph) (messages []message) {
	for _, p := range paragraphs {
		if len(messages) == 0 || len(messages[len(messages)-1].text(v))+len(p.full) > maxText {
			messages = append(messages, nil)
		}
		messages[len(messages)-1] = append(messages[len(messages)-1], p)
	}
	return messages
}
