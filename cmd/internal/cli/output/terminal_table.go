package output

import (
	"io"
	"slices"
	"strings"
)

// stateHeadings are the columns and fields whose values are colored.
var stateHeadings = []string{"state", "status", "severity", "result", "condition", "role", "signing", "key store"}

// stateStyles maps the first word of a state to its severity.
var stateStyles = map[string]style{
	"active": green, "good": green, "ok": green, "tested": green, "valid": green, "yes": green,

	"drained": yellow, "excused": yellow, "expired": yellow, "held": yellow, "no": yellow, "overdue": yellow,
	"pending": yellow, "silent": yellow, "suspended": yellow, "unknown": yellow, "warning": yellow,

	"compromised": red, "critical": red, "failed": red, "late": red, "lost": red, "quarantined": red, "revoked": red,
	"sealed": red, "trusts": red, "unreachable": red,
}

func stateStyle(heading, value string) style {
	if !slices.Contains(stateHeadings, strings.ToLower(heading)) {
		return plain
	}
	first, _, _ := strings.Cut(value, " ")
	s := stateStyles[strings.ToLower(strings.TrimRight(first, ",:;"))]
	if s == green && first != value {
		return plain // the rest of the value may be an exception
	}
	return s
}

// optionalHeadings are the columns that a narrow terminal omits, the least useful first. The first
// column of a table and all other columns always stay.
var optionalHeadings = []string{
	"DIGEST", "KID", "CREATED", "ALG", "ALGORITHM", "CA CERTIFICATES", "INSTANCES", "ON CRL", "KEYS CHANGED", "KEYS FROM",
	"CERTS", "SSH KEYS", "CLASS", "PROFILE", "REQUESTER", "NODE", "OWNER", "LABEL", "ISSUER",
}

// proseWidth is the width at which a wrapped cell is still easy to read.
const proseWidth = 40

type column struct {
	heading string
	cells   []string
	width   int
	// narrowest is the width that the column needs if its cells are wrapped.
	narrowest int
	essential bool // see View.Essential
}

func (t *Terminal) columns(v View) []*column {
	count := len(v.Header)
	if v.Columns > 0 {
		count = v.Columns
	}
	columns := make([]*column, count)
	now := t.now()
	for i := range columns {
		c := &column{heading: v.Header[i], cells: make([]string, len(v.Rows)), width: len(v.Header[i])}
		c.essential = slices.Contains(v.Essential, c.heading)
		c.narrowest = max(c.width, minWrapWidth)
		for j, row := range v.Rows {
			if i >= len(row) {
				continue
			}
			cell := oneLine(row[i])
			if at, ok := parseTime(cell); ok {
				cell = relativeTo(now, at)
			}
			c.cells[j] = cell
			size := displayWidth(cell)
			c.width = max(c.width, size)
			if size > c.narrowest {
				for _, word := range splitWords(cell) {
					c.narrowest = max(c.narrowest, displayWidth(word))
				}
			}
		}
		c.narrowest = min(c.narrowest, c.width)
		columns[i] = c
	}
	return columns
}

func (c *column) isEmpty() bool {
	return !slices.ContainsFunc(c.cells, func(cell string) bool { return cell != "" && cell != "-" })
}

func totalWidth(columns []*column, width func(*column) int) int {
	total := len(indent) * (len(columns) - 1)
	for _, c := range columns {
		total += width(c)
	}
	return total
}

func fullWidth(c *column) int      { return c.width }
func readableWidth(c *column) int  { return min(c.width, max(c.narrowest, proseWidth)) }
func narrowestWidth(c *column) int { return c.narrowest }

// A layout assigns the columns of a table to their places. It never cuts a value.
type layout struct {
	columns []*column
	below   []*column // printed as fields below each row
	hidden  []string  // the headings of the optional columns that are omitted
}

// fit makes a table as narrow as the terminal. As far as necessary, it drops empty columns, drops
// optional columns, moves the last columns below their rows, and wraps cells at their spaces.
func (t *Terminal) fit(columns []*column) layout {
	l := layout{columns: columns}
	exceeds := func(width func(*column) int) bool { return t.width > 0 && totalWidth(l.columns, width) > t.width }
	for i := len(l.columns) - 1; i > 0; i-- {
		if l.columns[i].isEmpty() && exceeds(fullWidth) {
			l.columns = slices.Delete(l.columns, i, i+1)
		}
	}
	for _, heading := range optionalHeadings {
		i := slices.IndexFunc(l.columns, func(c *column) bool { return c.heading == heading && !c.essential })
		if i > 0 && exceeds(readableWidth) {
			l.columns = slices.Delete(l.columns, i, i+1)
			l.hidden = append(l.hidden, heading)
		}
	}
	for len(l.columns) > 1 && exceeds(narrowestWidth) {
		last := len(l.columns) - 1
		l.below = slices.Insert(l.below, 0, l.columns[last])
		l.columns = l.columns[:last]
	}
	for exceeds(fullWidth) {
		var widest *column
		for _, c := range l.columns {
			if c.width > c.narrowest && (widest == nil || c.width > widest.width) {
				widest = c
			}
		}
		if widest == nil {
			break
		}
		widest.width--
	}
	return l
}

func (t *Terminal) writeTable(b *strings.Builder, v View) {
	l := t.fit(t.columns(v))
	cells := make([]string, len(l.columns))
	for i, c := range l.columns {
		cells[i] = c.heading
	}
	t.writeRow(b, l.columns, cells, func(*column, string) style { return bold })
	for row := range v.Rows {
		for i, c := range l.columns {
			cells[i] = c.cells[row]
		}
		t.writeRow(b, l.columns, cells, func(c *column, cell string) style { return stateStyle(c.heading, cell) })
		var fields []Field
		for _, c := range l.below {
			if cell := c.cells[row]; cell != "" && cell != "-" {
				fields = append(fields, Field{strings.ToLower(c.heading) + ":", cell})
			}
		}
		t.writeFields(b, indent, fields)
	}
	t.omitted = l.hidden
}

// PrintOmitted lists the columns that the last table omitted. Call it after the notes about that
// table, which matter more.
func (t *Terminal) PrintOmitted() error {
	if len(t.omitted) == 0 {
		return nil
	}
	var b strings.Builder
	for _, line := range wrap("Add -o wide to see "+List(t.omitted)+".", t.room(0)) {
		b.WriteString(t.paint(faint, line) + "\n")
	}
	t.omitted = nil
	_, err := io.WriteString(t.w, b.String())
	return err
}

func (t *Terminal) writeRow(b *strings.Builder, columns []*column, cells []string, styleOf func(*column, string) style) {
	wrapped := make([][]string, len(columns))
	height := 0
	for i, c := range columns {
		wrapped[i] = wrap(cells[i], c.width)
		height = max(height, len(wrapped[i]))
	}
	for n := range height {
		var line strings.Builder
		for i, c := range columns {
			part := ""
			if n < len(wrapped[i]) {
				part = wrapped[i][n]
			}
			line.WriteString(t.paint(styleOf(c, cells[i]), part) + padding(part, c.width) + indent)
		}
		b.WriteString(strings.TrimRight(line.String(), " ") + "\n")
	}
}
