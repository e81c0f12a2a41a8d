package userinput

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// Item is a value of a list with its line in the file.
type Item struct {
	Line  int
	Value string
	// Rest has the line's other cells that no heading describes, separated by line breaks.
	Rest string
}

// List reads a list of values, one on each line or in a column of a table (CSV or TSV). The
// column is the one whose heading is in columns, or else the first. Text after a # is a
// comment. A list without values is an error, because an export may have failed.
func List(name string, b []byte, columns ...string) ([]Item, error) {
	b, err := text(name, b)
	if err != nil {
		return nil, err
	}
	s, start := string(b), 0
	comma := separator(s)
	if first, rest, _ := strings.Cut(s, "\n"); strings.HasPrefix(first, "sep=") { // Excel writes this line
		if given := strings.TrimRight(first[len("sep="):], "\r"); len(given) == 1 {
			comma, s, start = rune(given[0]), rest, 1
		}
	}
	r := csv.NewReader(strings.NewReader(s))
	r.Comma, r.Comment, r.FieldsPerRecord, r.LazyQuotes, r.ReuseRecord = comma, '#', -1, true, true
	items, column, begun := []Item(nil), 0, false
	described := 1 // the number of columns with a heading, or the first column
	for {
		record, err := r.Read()
		if errors.Is(err, io.EOF) {
			break
		}
		if broken, ok := errors.AsType[*csv.ParseError](err); ok {
			return nil, &Error{Name: name, Line: start + broken.StartLine, Cause: "cannot be read as a table: " + broken.Err.Error()}
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", called(name), err)
		}
		if !begun && !blank(record) {
			begun = true
			if i := slices.IndexFunc(record, func(cell string) bool { _, is := Word(cell, columns...); return is }); i >= 0 {
				column = i
				described = len(record)
				continue
			}
		}
		value := ""
		if column < len(record) {
			value = cellValue(record[column])
		}
		line, _ := r.FieldPos(0)
		switch {
		case value != "":
			items = append(items, Item{Line: start + line, Value: strings.Clone(value), Rest: cellsAfter(record, described)})
		case !blank(record):
			return nil, &Error{Name: name, Line: start + line, Cause: fmt.Sprintf("has nothing in column %d, where the values stand", column+1)}
		}
	}
	if len(items) == 0 {
		return nil, &Error{Name: name, Cause: "lists nothing", Remedy: "was it exported whole?"}
	}
	return items, nil
}

// cellsAfter joins the values that follow the first n cells, up to a comment.
func cellsAfter(record []string, n int) string {
	var values []string
	for i, cell := range record {
		if value := cellValue(cell); i >= n && value != "" {
			values = append(values, value)
		}
		if strings.Contains(cell, "#") {
			break
		}
	}
	return strings.Join(values, "\n")
}

// cellValue returns the value in a cell, without comments, spaces, doubled quotes, and the
// apostrophe or ="..." with which spreadsheets mark a number as text.
func cellValue(cell string) string {
	cell, _, _ = strings.Cut(cell, "#")
	cell = strings.TrimSpace(cell)
	if inner, is := strings.CutPrefix(cell, "="); is && quoted(inner) {
		cell = inner
	}
	if quoted(cell) {
		cell = strings.TrimSpace(cell[1 : len(cell)-1])
	}
	return strings.TrimPrefix(cell, "'")
}

func blank(record []string) bool {
	return !slices.ContainsFunc(record, func(cell string) bool { return cellValue(cell) != "" })
}

// separator returns the most frequent separator in the first line that has one.
func separator(s string) rune {
	for line := range strings.Lines(s) {
		line, _, _ = strings.Cut(line, "#")
		best, most := ',', 0
		for _, c := range "\t;," {
			if n := strings.Count(line, string(c)); n > most {
				best, most = c, n
			}
		}
		if most > 0 {
			return best
		}
	}
	return ','
}
