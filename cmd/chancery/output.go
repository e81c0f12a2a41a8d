package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"gopkg.in/yaml.v3"

	"github.com/chancery-project/chancery/transport/wire"
)

// Output formats.
const (
	formatTable = "table"
	formatWide  = "wide"
	formatJSON  = "json"
	formatYAML  = "yaml"
	formatTOML  = "toml"  // as commands read it back with --file
	formatCSV   = "csv"   // for scripts
	formatExcel = "excel" // CSV for spreadsheets: with a byte-order mark, and no cell is a formula
	formatName  = "name"
)

var formats = []string{formatTable, formatWide, formatJSON, formatYAML, formatTOML, formatCSV, formatExcel, formatName}

// view is an answer, ready for every output format.
type view struct {
	value any      // for json and yaml
	names []string // for name
	head  []string // for table, wide and csv
	wide  int      // the number of columns in a table, 0 = all; wide and csv have all columns
	rows  [][]string
	text  string // replaces the table; ends with a line break

	// divide lists the columns that hold two values, by heading. CSV has a column for each
	// value, because spreadsheets read 3/3 and 1-12 as dates.
	divide map[string]division

	// csvName is the heading of a last CSV column that holds each row's name, or "" for none.
	csvName string
}

// division names the two columns of a value such as 3/3.
type division struct{ by, first, second string }

func (v *view) add(name string, cells ...string) {
	v.names = append(v.names, name)
	v.rows = append(v.rows, cells)
}

// pair adds a line to a view of one object, unless the value is empty.
func (v *view) pair(field, value string) {
	if value != "" {
		v.rows = append(v.rows, []string{field, value})
	}
}

// show prints a view to stdout in the requested format.
func (s *session) show(v view) error {
	var err error
	switch s.format {
	case formatJSON:
		err = printJSON(s.out, v.value)
	case formatYAML:
		err = printYAML(s.out, v.value)
	case formatTOML:
		err = printTOML(s.out, v.value)
	case formatCSV, formatExcel:
		err = printCSV(s.out, v, s.format == formatExcel)
	case formatName:
		for _, n := range v.names {
			if _, err = fmt.Fprintln(s.out, plain(n)); err != nil {
				break
			}
		}
	default:
		err = s.printTable(v)
	}
	if err != nil {
		return fmt.Errorf("write the answer: %w", err)
	}
	return nil
}

func printJSON(w io.Writer, v any) error { return encodeJSON(w, v, "  ") }

// encodeJSON escapes all control characters that a terminal would interpret. encoding/json
// escapes only some of them.
func encodeJSON(w io.Writer, v any, indent string) error {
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

// printYAML converts the JSON form, so that names and order are the same.
func printYAML(w io.Writer, v any) error {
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

func (s *session) printTable(v view) error {
	if v.text != "" {
		_, err := io.WriteString(s.out, plain(v.text))
		return err
	}
	columns := len(v.head)
	if v.wide > 0 && s.format == formatTable {
		columns = v.wide
	}
	if v.head == nil {
		return writeColumns(s.out, v.rows, 2, ": ")
	}
	if len(v.rows) == 0 {
		s.notef("none")
		return nil
	}
	return writeColumns(s.out, append([][]string{v.head}, v.rows...), columns, "  ")
}

// writeColumns aligns the first columns of each row.
func writeColumns(w io.Writer, rows [][]string, columns int, gap string) error {
	width := make([]int, columns)
	for _, r := range rows {
		for i := range min(columns, len(r)) {
			width[i] = max(width[i], utf8.RuneCountInString(r[i]))
		}
	}
	var b strings.Builder
	for _, r := range rows {
		var line strings.Builder
		for i := range min(columns, len(r)) {
			cell := strings.ReplaceAll(plain(r[i]), "\n", " ")
			if gap == ": " && i == 0 {
				cell += ":"
			}
			line.WriteString(cell)
			line.WriteString(strings.Repeat(" ", max(0, width[i]-utf8.RuneCountInString(r[i])+2)))
		}
		b.WriteString(strings.TrimRight(line.String(), " ") + "\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func number(n uint64) string {
	if n == 0 {
		return "-"
	}
	return strconv.FormatUint(n, 10)
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

func short(id string) string { return id[:min(len(id), 8)] }

// when formats a time to the second. JSON output has the full precision.
func when(t wire.Time) string {
	if t == 0 {
		return "-"
	}
	return t.Time().Format("2006-01-02T15:04:05Z")
}

func labelText(m map[string]string) string {
	var parts []string
	for _, k := range sortedKeys(m) {
		parts = append(parts, k+"="+m[k])
	}
	return strings.Join(parts, ",")
}
