package output

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/chancery-project/chancery/transport/wire"
)

// Output formats.
const (
	FormatText  = "text" // for people, and the default on a terminal
	FormatTable = "table"
	FormatWide  = "wide"
	FormatJSON  = "json"
	FormatYAML  = "yaml"
	FormatTOML  = "toml"  // as commands read it back with --file
	FormatCSV   = "csv"   // for scripts
	FormatExcel = "excel" // CSV for spreadsheets: with a byte-order mark, and no cell is a formula
	FormatName  = "name"
)

// Formats lists the values of --output.
var Formats = []string{FormatTable, FormatWide, FormatJSON, FormatYAML, FormatTOML, FormatCSV, FormatExcel, FormatName, FormatText}

// View is an answer, ready for every output format.
type View struct {
	Value   any      // for json and yaml
	Names   []string // for name
	Header  []string // for table, wide and csv
	Columns int      // the number of columns in a table, 0 = all; wide and csv have all columns
	Rows    [][]string
	Text    string // replaces the table; ends with a line break

	// Summary replaces Text and Rows in the text format.
	Summary *Summary

	// Essential lists the headings of columns that a narrow terminal omits in other tables, but not in this one.
	Essential []string

	// Splits lists the columns that hold two values, by heading. CSV has a column for each
	// value, because spreadsheets read 3/3 and 1-12 as dates.
	Splits map[string]Split

	// csvName is the heading of a last CSV column that holds each row's name, or "" for none.
	csvName string
}

// Split names the two columns of a value such as 3/3.
type Split struct{ Separator, First, Second string }

// AddRow appends a table row. name is what -o name prints for it.
func (v *View) AddRow(name string, cells ...string) {
	v.Names = append(v.Names, name)
	v.Rows = append(v.Rows, cells)
}

// AddField adds a line to a view of one object, unless the value is empty.
func (v *View) AddField(field, value string) {
	if value != "" {
		v.Rows = append(v.Rows, []string{field, value})
	}
}

// Write writes a view in a format that is not a table.
func Write(w io.Writer, format string, v View) error {
	switch format {
	case FormatJSON:
		return WriteJSON(w, v.Value)
	case FormatYAML:
		return WriteYAML(w, v.Value)
	case FormatTOML:
		return WriteTOML(w, v.Value)
	case FormatCSV, FormatExcel:
		return WriteCSV(w, v, format == FormatExcel)
	case FormatName:
		for _, n := range v.Names {
			if _, err := fmt.Fprintln(w, Sanitize(n)); err != nil {
				return err
			}
		}
		return nil
	}
	return fmt.Errorf("unknown output format %q", format)
}

// WriteJSON writes v as indented JSON.
func WriteJSON(w io.Writer, v any) error { return EncodeJSON(w, v, "  ") }

// EncodeJSON escapes all control characters that a terminal would interpret. encoding/json
// escapes only some of them.
func EncodeJSON(w io.Writer, v any, indent string) error {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetIndent("", indent)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return err
	}
	text := b.Bytes()
	for i := bytes.IndexFunc(text, hidden); i >= 0; i = bytes.IndexFunc(text, hidden) {
		r, n := utf8.DecodeRune(text[i:])
		if _, err := fmt.Fprintf(w, `%s\u%04x`, text[:i], r); err != nil {
			return err
		}
		text = text[i+n:]
	}
	_, err := w.Write(text)
	return err
}

// WriteYAML converts the JSON form, so that names and order are the same.
func WriteYAML(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	var n yaml.Node
	if err := yaml.Unmarshal(b, &n); err != nil {
		return err
	}
	block(&n)
	e := yaml.NewEncoder(w)
	e.SetIndent(2)
	return e.Encode(&n)
}

// block switches a YAML tree from JSON style to block style. Empty lists stay [].
func block(n *yaml.Node) {
	if len(n.Content) > 0 || n.Kind == yaml.ScalarNode {
		n.Style &^= yaml.FlowStyle | yaml.DoubleQuotedStyle
	}
	for _, c := range n.Content {
		block(c)
	}
}

// WriteColumns aligns the first columns of each row.
func WriteColumns(w io.Writer, rows [][]string, columns int, gap string) error {
	var width Widths
	width.Fit(rows)
	return width.Write(w, rows, columns, gap)
}

// Widths has the width of each column of a table.
type Widths []int

// Fit widens the columns for rows.
func (width *Widths) Fit(rows [][]string) {
	for _, r := range rows {
		for i, cell := range r {
			if i == len(*width) {
				*width = append(*width, 0)
			}
			(*width)[i] = max((*width)[i], utf8.RuneCountInString(cell))
		}
	}
}

// Write is WriteColumns for a part of a table, whose rows must have been passed to Fit.
func (width *Widths) Write(w io.Writer, rows [][]string, columns int, gap string) error {
	var b strings.Builder
	for _, r := range rows {
		var line strings.Builder
		for i := range min(columns, len(r)) {
			cell := strings.ReplaceAll(Sanitize(r[i]), "\n", " ")
			if gap == ": " && i == 0 {
				cell += ":"
			}
			line.WriteString(cell)
			line.WriteString(strings.Repeat(" ", max(0, (*width)[i]-utf8.RuneCountInString(r[i])+2)))
		}
		b.WriteString(strings.TrimRight(line.String(), " ") + "\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// Number formats n, or a dash for 0.
func Number(n uint64) string {
	if n == 0 {
		return "-"
	}
	return strconv.FormatUint(n, 10)
}

// YesNo formats b as yes or no.
func YesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// ShortID returns the first eight characters of id.
func ShortID(id string) string { return id[:min(len(id), 8)] }

// Time formats a time to the second. JSON output has the full precision.
func Time(t wire.Time) string {
	if t == 0 {
		return "-"
	}
	return t.Time().Format("2006-01-02T15:04:05Z")
}

// Labels formats labels as sorted, comma-separated key=value pairs.
func Labels(m map[string]string) string {
	var parts []string
	for _, k := range SortedKeys(m) {
		parts = append(parts, k+"="+m[k])
	}
	return strings.Join(parts, ",")
}
