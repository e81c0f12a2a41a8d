package cmdutil

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"io"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxTextRows is the number of rows after which the text format begins a new table.
const maxTextRows = 10_000

// A PagedView prints a result with a list of any length, exactly as Session.Print would print it at
// once. It stores the pages in a TempBuffer until the last one has arrived, because a table's widths
// depend on every row, and because a script must not get half a list from a command that then fails.
type PagedView struct {
	s      *Session
	field  string
	pages  int
	stored TempBuffer
	rows   *gob.Encoder // writes a table's pages to stored
	widths output.Widths
}

// NewPagedView returns an empty view, which the caller must close. field is the list's name in JSON.
func (s *Session) NewPagedView(field string) *PagedView {
	p := &PagedView{s: s, field: field}
	p.rows = gob.NewEncoder(&p.stored)
	return p
}

// Close discards the pages.
func (p *PagedView) Close() { p.stored.Close() }

// Add stores a page that is neither empty nor the last.
func (p *PagedView) Add(page output.View) error {
	p.pages++
	if p.s.isTable() {
		p.widths.Fit(page.Rows)
		return p.rows.Encode(page.Rows)
	}
	text, err := output.SplitList(p.s.Format, p.field, page)
	if err != nil {
		return err
	}
	_, err = p.stored.Write(append(text.Items, text.Separator...))
	return err
}

// Print prints the stored pages and the last one, which also supplies everything around the list.
// Its list may be empty only if it is the only page.
func (p *PagedView) Print(last output.View) error {
	if p.pages == 0 {
		return p.s.Print(last)
	}
	var err error
	switch {
	case p.s.IsText():
		err = p.printText(last)
	case p.s.isTable():
		err = p.printTable(last)
	default:
		err = p.printEncoded(last)
	}
	if err != nil {
		return fmt.Errorf("write output: %w", err)
	}
	p.s.warnOfView(last)
	return nil
}

func (p *PagedView) printEncoded(last output.View) error {
	text, err := output.SplitList(p.s.Format, p.field, last)
	if err != nil {
		return err
	}
	stored, err := p.stored.Reader()
	if err != nil {
		return err
	}
	_, err = io.Copy(p.s.Out, io.MultiReader(bytes.NewReader(text.Head), stored, bytes.NewReader(text.Items), bytes.NewReader(text.Tail)))
	return err
}

func (p *PagedView) printTable(last output.View) error {
	columns, gap := p.s.tableLayout(last)
	p.widths.Fit(last.Rows)
	write := func(rows [][]string) error { return p.widths.Write(p.s.Out, rows, columns, gap) }
	if last.Header != nil {
		header := [][]string{last.Header}
		p.widths.Fit(header)
		if err := write(header); err != nil {
			return err
		}
	}
	if err := p.eachStoredPage(write); err != nil {
		return err
	}
	return write(last.Rows)
}

func (p *PagedView) printText(last output.View) error {
	table := last
	table.Rows = nil
	err := p.eachStoredPage(func(rows [][]string) error {
		table.Rows = append(table.Rows, rows...)
		if len(table.Rows) < maxTextRows {
			return nil
		}
		full := table
		table.Rows = nil
		return p.s.printText(full)
	})
	if err != nil {
		return err
	}
	table.Rows = append(table.Rows, last.Rows...)
	return p.s.printText(table)
}

func (p *PagedView) eachStoredPage(each func(rows [][]string) error) error {
	stored, err := p.stored.Reader()
	if err != nil {
		return err
	}
	decoder := gob.NewDecoder(stored)
	for range p.pages {
		var rows [][]string
		if err := decoder.Decode(&rows); err != nil {
			return err
		}
		if err := each(rows); err != nil {
			return err
		}
	}
	return nil
}

// A ListPrinter prints a list of any length, and holds only its latest page in memory.
type ListPrinter[T any] struct {
	viewOf  func(wire.List[T]) output.View
	earlier *PagedView
	latest  []T
}

// NewListPrinter returns an empty printer, which the caller must close. It calls viewOf once for each
// page, and only the last call gets the list's other fields.
func NewListPrinter[T any](s *Session, viewOf func(wire.List[T]) output.View) *ListPrinter[T] {
	return &ListPrinter[T]{viewOf: viewOf, earlier: s.NewPagedView("items")}
}

// Add appends a page, and retains it until the next call. It restarts the default timeout.
func (p *ListPrinter[T]) Add(items []T) error {
	p.earlier.s.RestartTimeout()
	if len(items) == 0 {
		return nil
	}
	previous := p.latest
	p.latest = items
	if previous == nil {
		return nil
	}
	return p.earlier.Add(p.viewOf(wire.List[T]{Items: previous}))
}

// IsEmpty reports whether the list has no items.
func (p *ListPrinter[T]) IsEmpty() bool { return p.latest == nil }

// Reset removes all items.
func (p *ListPrinter[T]) Reset() {
	p.Close()
	*p = *NewListPrinter(p.earlier.s, p.viewOf)
}

// Close releases the stored pages.
func (p *ListPrinter[T]) Close() { p.earlier.Close() }

// Print prints the items with the other fields of l, and the cursor of the next page if there is one.
func (p *ListPrinter[T]) Print(l wire.List[T]) error {
	l.Items = p.latest
	defer p.earlier.s.noteNextPage(l.Next)
	return p.earlier.Print(p.viewOf(l))
}
