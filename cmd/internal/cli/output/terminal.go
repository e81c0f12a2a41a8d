package output

import (
	"cmp"
	"io"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/term"
)

// A Terminal prints the text format. It is the only place that decides about symbols, colors, line
// breaks and relative times.
type Terminal struct {
	w       io.Writer
	width   int // 0 means no limit
	color   bool
	unicode bool
	now     func() time.Time
	omitted []string // the headings that the last table had no room for
}

const (
	defaultWidth = 80
	// minWrapWidth keeps a very narrow terminal from getting one word on each line.
	minWrapWidth = 24
)

// NewTerminal returns a printer for w. If w is not a terminal, the output has no color, and COLUMNS
// sets its width.
func NewTerminal(w io.Writer) *Terminal {
	locale := strings.ToLower(cmp.Or(os.Getenv("LC_ALL"), os.Getenv("LC_CTYPE"), os.Getenv("LANG")))
	t := &Terminal{w: w, now: time.Now, unicode: strings.Contains(locale, "utf-8") || strings.Contains(locale, "utf8")}
	if columns, err := strconv.Atoi(os.Getenv("COLUMNS")); err == nil && columns > 0 {
		t.width = columns
	}
	f, ok := w.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return t
	}
	columns, _, _ := term.GetSize(int(f.Fd())) // 0 if the size is unknown
	t.width = cmp.Or(max(columns, 0), t.width, defaultWidth)
	// Of the consoles of Windows, only Windows Terminal interprets escape sequences by default.
	supported := runtime.GOOS != "windows" || os.Getenv("WT_SESSION") != ""
	t.color = supported && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
	return t
}

// Width returns the number of columns, or 0 if there is no limit.
func (t *Terminal) Width() int { return t.width }

// A style is the parameter of an SGR escape sequence.
type style string

const (
	plain  style = ""
	bold   style = "1"
	faint  style = "2"
	red    style = "31"
	green  style = "32"
	yellow style = "33"
	cyan   style = "36"
)

var marks = map[Status]struct {
	unicode, ascii string
	style          style
}{
	Done:    {"✓", "OK", green},
	Waiting: {"…", "...", yellow},
	Warning: {"!", "!", yellow},
	Failed:  {"✗", "X", red},
}

func (t *Terminal) paint(s style, text string) string {
	if !t.color || s == plain || text == "" {
		return text
	}
	return "\x1b[" + string(s) + "m" + text + "\x1b[0m"
}

// room returns the number of columns that remain after the given ones, or 0 for no limit.
func (t *Terminal) room(used int) int {
	if t.width == 0 {
		return 0
	}
	return max(t.width-used, minWrapWidth)
}

// Print prints a view: its summary if it has one, and otherwise its text, table or fields.
func (t *Terminal) Print(v View) error {
	var b strings.Builder
	switch {
	case v.Summary != nil:
		t.writeSummary(&b, v.Summary)
	case v.Text != "":
		b.WriteString(Sanitize(v.Text))
	case v.Header != nil:
		t.writeTable(&b, v)
	default:
		fields := make([]Field, len(v.Rows))
		for i, row := range v.Rows {
			fields[i] = Field{row[0] + ":", strings.Join(row[1:min(2, len(row))], "")}
		}
		t.writeFields(&b, "", fields)
	}
	_, err := io.WriteString(t.w, b.String())
	return err
}

// PrintMessage prints a message that belongs to no summary.
func (t *Terminal) PrintMessage(m Message) error {
	var b strings.Builder
	t.writeMessage(&b, "", m)
	_, err := io.WriteString(t.w, b.String())
	return err
}

// Clear erases the screen, if there is one.
func (t *Terminal) Clear() error {
	if f, ok := t.w.(*os.File); !ok || !term.IsTerminal(int(f.Fd())) || os.Getenv("TERM") == "dumb" {
		return nil
	}
	_, err := io.WriteString(t.w, "\x1b[H\x1b[2J")
	return err
}

const indent = "  "

func (t *Terminal) writeSummary(b *strings.Builder, s *Summary) {
	t.writeMessage(b, "", Message{Status: s.Status, Text: oneLine(s.Sentence)})
	fields := s.Fields
	if s.RequestID != "" && !strings.Contains(s.Next.Command, s.RequestID) {
		fields = append(fields[:len(fields):len(fields)], Field{"Request ID", s.RequestID})
	}
	t.writeFields(b, indent, fields)
	for _, m := range s.Messages {
		t.writeMessage(b, indent, m)
	}
	for _, command := range s.ToDo {
		t.writeProse(b, indent, indent, "To do: "+oneLine(command))
	}
	if s.Next.Command != "" {
		t.writeProse(b, indent, indent, cmp.Or(s.Next.Label, "Next")+": "+oneLine(s.Next.Command))
	}
	if s.Table != nil && len(s.Table.Rows) > 0 {
		b.WriteString("\n")
		t.writeTable(b, *s.Table)
	}
}

// writeMessage starts a message with its symbol, or with noMark if its status has none.
func (t *Terminal) writeMessage(b *strings.Builder, noMark string, m Message) {
	first, next := noMark, noMark
	if mark, found := marks[m.Status]; found {
		symbol := mark.ascii
		if t.unicode {
			symbol = mark.unicode
		}
		first, next = t.paint(mark.style, symbol)+" ", indent
		if extra := displayWidth(symbol) - 1; extra > 0 {
			next += strings.Repeat(" ", extra)
		}
	}
	for line := range strings.SplitSeq(capitalize(Sanitize(m.Text)), "\n") {
		t.writeProse(b, first, next, line)
		first = next
	}
	for _, detail := range m.Details {
		t.writeProse(b, indent, indent, capitalize(oneLine(detail)))
	}
}

// writeProse wraps text. The prefixes of the first and the following lines have the same width.
func (t *Terminal) writeProse(b *strings.Builder, first, next, text string) {
	for _, line := range wrap(text, t.room(len(next))) {
		b.WriteString(strings.TrimRight(first+t.paintCommands(line), " ") + "\n")
		first = next
	}
}

func (t *Terminal) paintCommands(line string) string {
	if !t.color {
		return line
	}
	var b strings.Builder
	for _, word := range splitWords(line) {
		before, after, _ := strings.Cut(line, word)
		if strings.Contains(word, " ") {
			word = t.paint(cyan, word)
		}
		b.WriteString(before + word)
		line = after
	}
	return b.String() + line
}

// maxProseWord is the length above which a word marks its value as data, such as a public key.
const maxProseWord = 64

func (t *Terminal) writeFields(b *strings.Builder, prefix string, fields []Field) {
	width := 0
	for _, f := range fields {
		width = max(width, displayWidth(oneLine(f.Label)))
	}
	next := prefix + strings.Repeat(" ", width) + indent
	for _, f := range fields {
		label, value := oneLine(f.Label), oneLine(f.Value)
		labelStyle := faint
		if label == "warning:" {
			labelStyle = yellow
		}
		first := prefix + t.paint(labelStyle, label) + padding(label, width) + indent
		if at, ok := parseTime(value); ok {
			value = relativeTo(t.now(), at) + " (" + value + ")"
		}
		switch s := stateStyle(strings.TrimSuffix(label, ":"), value); {
		case isData(value):
			b.WriteString(first + value + "\n")
		case s != plain && !strings.Contains(value, " "):
			b.WriteString(first + t.paint(s, value) + "\n")
		default:
			t.writeProse(b, first, next, value)
		}
	}
}

func isData(value string) bool {
	for word := range strings.FieldsSeq(value) {
		if len(word) > maxProseWord {
			return true
		}
	}
	return false
}

// parseTime recognizes a value that Time has formatted.
func parseTime(value string) (time.Time, bool) {
	if !strings.HasSuffix(value, "Z") {
		return time.Time{}, false
	}
	at, err := time.Parse(time.RFC3339, value)
	return at, err == nil
}

// ProgressLine returns a status line that fits the terminal, and its width. If total is positive, the
// line starts with a bar for done.
func (t *Terminal) ProgressLine(label string, done, total int64) (line string, width int) {
	const barWidth = 20
	line = oneLine(label)
	if total > 0 {
		full, empty := "#", "-"
		if t.unicode {
			full, empty = "█", "░"
		}
		share := min(max(float64(done)/float64(total), 0), 1)
		filled := int(share * barWidth)
		percent := strconv.Itoa(int(share * 100))
		line = strings.Repeat(full, filled) + strings.Repeat(empty, barWidth-filled) + " " + padding(percent, 3) + percent + "% " + line
	}
	// A line that reaches the last column wraps on some terminals, and then cannot be redrawn.
	line = truncate(line, cmp.Or(t.width, defaultWidth)-1)
	return line, displayWidth(line)
}
