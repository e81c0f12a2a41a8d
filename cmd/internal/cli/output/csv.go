package output

import (
	"encoding/csv"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// ByteOrderMark tells Excel that a file is UTF-8. It disturbs scripts, so only output for
// spreadsheets has it.
const ByteOrderMark = "\ufeff"

// ownColumns hold identifiers that the cluster generated. They are printed unchanged, even if they
// begin like a formula, as one kid in 64 does, because scripts look them up. These columns can also
// hold user text, such as an imported kid or a path, so the value must match ownValue too.
var ownColumns = []string{"cka_id", "digest", "hash", "id", "kid", "request", "request_id", "serial", "token"}

// ownValue matches base64url that is no shorter than an abbreviated kid.
var ownValue = regexp.MustCompile(`^[\w-]{8,}$`)

// WriteCSV writes a view as CSV, optionally escaped for spreadsheets.
func WriteCSV(w io.Writer, v View, forSpreadsheet bool) error {
	head := v.Header
	if head == nil {
		head = []string{"field", "value"}
	}
	if forSpreadsheet {
		if _, err := io.WriteString(w, ByteOrderMark); err != nil {
			return err
		}
	}
	c := csv.NewWriter(w)
	var names []string
	for _, h := range head {
		for _, part := range v.columns(h) {
			names = append(names, columnName(part))
		}
	}
	if v.csvName != "" {
		names = append(names, v.csvName)
	}
	if err := c.Write(names); err != nil {
		return err
	}
	for n, row := range v.Rows {
		if v.csvName != "" {
			row = append(slices.Clip(row), v.Names[n])
		}
		var cells []string
		for i, cell := range row {
			parts := []string{cell}
			if i < len(head) {
				parts = v.divided(head[i], cell)
			}
			for _, part := range parts {
				name := ""
				if len(cells) < len(names) {
					name = names[len(cells)]
				}
				if name == "value" {
					name = columnName(row[0])
				}
				if part = Sanitize(part); forSpreadsheet || !slices.Contains(ownColumns, name) || !ownValue.MatchString(part) {
					part = escapeFormula(part)
				}
				cells = append(cells, part)
			}
		}
		if err := c.Write(cells); err != nil {
			return err
		}
	}
	c.Flush()
	return c.Error()
}

func columnName(heading string) string {
	return strings.ReplaceAll(strings.ToLower(heading), " ", "_")
}

// columns returns the CSV columns for one column of the table.
func (v *View) columns(heading string) []string {
	if d, is := v.Splits[heading]; is {
		return []string{d.First, d.Second}
	}
	return []string{heading}
}

func (v *View) divided(heading, cell string) []string {
	d, is := v.Splits[heading]
	if !is {
		return []string{cell}
	}
	first, second, _ := strings.Cut(cell, d.Separator)
	return []string{first, second}
}

// escapeFormula changes text from other people so that a spreadsheet does not run it as a
// formula.
func escapeFormula(cell string) string {
	const begins = "=+-@\t\r＝＋－＠"                                                                              // with the full-width forms that Japanese and Chinese keyboards produce
	if _, err := strconv.ParseFloat(cell, 64); err == nil || cell == "-" || strings.HasPrefix(cell, "- -> ") { // "- -> active" is a change of state
		return cell
	}
	if text := strings.TrimLeft(cell, " "); text != "" && strings.ContainsRune(begins, []rune(text)[0]) {
		return "'" + cell
	}
	return cell
}
