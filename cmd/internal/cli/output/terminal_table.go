package output

import (
	"slices"
	"strings"
)

// stateHeadings are the columns and fields whose values are colored.
var stateHeadings = []string{"state", "status", "severity", "result", "condition", "signing", "key store"}

// stateStyles maps the first word of a state to its severity.
var stateStyles = map[string]style{
	"active": green, "good": green, "ok": green, "tested": green, "valid": green, "yes": green,

	"drained": yellow, "excused": yellow, "expired": yellow, "held": yellow, "no": yellow, "overdue": yellow,
	"pending": yellow, "silent": yellow, "suspended": yellow, "unknown": yellow, "warning": yellow,

	"compromised": red, "critical": red, "failed": red, "lost": red, "quarantined": red, "revoked": red,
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

type column struct {
	heading string
	cells   []string
	width   int
	// narrowest is the width that the column needs if its cells are wrapped.
	narrowest int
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
func narrowestWidth(c *column) int { return c.narrowest }

// fit makes a table as narrow as the terminal. It drops empty columns, then the view's optional
// columns, and then wraps cells at their spaces. It returns the headings of the optional columns that
// it dropped. The remaining columns can still be too wide, because it never cuts a value.
func (t *Terminal) fit(columns []*column, optional []string) (kept []*column, hidden []string) {
	tooWide := func() bool { return t.width > 0 && totalWidth(columns, fullWidth) > t.width }
	if tooWide() && slices.ContainsFunc(columns, func(c *column) bool { return !c.isEmpty() }) {
		columns = slices.DeleteFunc(columns, (*column).isEmpty)
	}
	for _, heading := range optional {
		i := slices.IndexFunc(columns, func(c *column) bool { return c.heading == heading })
		if i >= 0 && len(columns) > 1 && tooWide() {
			columns = slices.Delete(columns, i, i+1)
			hidden = append(hidden, heading)
		}
	}
	if totalWidth(columns, narrowestWidth) > t.width {
		return columns, hidden
	}
	for tooWide() {
		var widest *column
		for _, c := range columns {
			if c.width > c.narrowest && (widest == nil || c.width > widest.width) {
				widest = c
			}
		}
		widest.width--
	}
	return columns, hidden
}

func (t *Terminal) writeTable(b *strings.Builder, v View) {
	all := t.columns(v)
	columns, hidden := t.fit(slices.Clone(all), v.Optional)
	if t.width > 0 && totalWidth(columns, fullWidth) > t.width {
		t.writeRecords(b, all, len(v.Rows))
		return
	}
	cells := make([]string, len(columns))
	for i, c := range columns {
		cells[i] = c.heading
	}
	t.writeRow(b, columns, cells, func(*column, string) style { return bold })
	for row := range v.Rows {
		for i, c := range columns {
			cells[i] = c.cells[row]
		}
		t.writeRow(b, columns, cells, func(c *column, cell string) style { return stateStyle(c.heading, cell) })
	}
	if len(hidden) > 0 {
		for _, line := range wrap("Add -o wide to see "+List(hidden)+".", t.room(0)) {
			b.WriteString(t.paint(faint, line) + "\n")
		}
	}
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

// writeRecords prints a table that cannot fit as one block of fields for each row.
func (t *Terminal) writeRecords(b *strings.Builder, columns []*column, rows int) {
	for row := range rows {
		if row > 0 {
			b.WriteString("\n")
		}
		var fields []Field
		for _, c := range columns {
			if cell := c.cells[row]; cell != "" && cell != "-" {
				fields = append(fields, Field{strings.ToLower(c.heading) + ":", cell})
			}
		}
		t.writeFields(b, "", fields)
	}
}
