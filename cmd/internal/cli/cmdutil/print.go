package cmdutil

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// AllNames returns a certificate's subject alternative names.
func AllNames(c *wire.Certificate) []string {
	names := slices.Concat(c.SAN.DNS, c.SAN.IP, c.SAN.URI, c.SAN.Email, c.SAN.UPN, c.SAN.Login, c.SAN.Host)
	if len(names) == 0 {
		return []string{output.OrDash(c.Subject)}
	}
	return names
}

// manyNames is the number of names of a certificate that a table shows.
const manyNames = 3

// NamesCell returns the names of a certificate for a table, shortened so that the other
// columns stay visible.
func (s *Session) NamesCell(c *wire.Certificate) string {
	all := AllNames(c)
	if s.Format != output.FormatTable || len(all) <= manyNames {
		return strings.Join(all, " ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(all[:manyNames], " "), len(all)-manyNames)
}

// Print prints a view to stdout in the requested format.
func (s *Session) Print(v output.View) error {
	var err error
	if s.isTable() {
		err = s.printTable(v)
	} else {
		err = output.Write(s.Out, s.Format, v)
	}
	if err != nil {
		return fmt.Errorf("write output: %w", err)
	}
	s.warnOfView(v)
	return nil
}

func (s *Session) printTable(v output.View) error {
	if s.IsText() {
		return s.printText(v)
	}
	if v.Text != "" {
		_, err := io.WriteString(s.Out, output.Sanitize(v.Text))
		return err
	}
	columns, gap := s.tableLayout(v)
	if v.Header == nil {
		return output.WriteColumns(s.Out, v.Rows, columns, gap)
	}
	if len(v.Rows) == 0 {
		s.Notef("none")
		return nil
	}
	return output.WriteColumns(s.Out, append([][]string{v.Header}, v.Rows...), columns, gap)
}

// isTable reports whether Print writes a table, as it also does in a command's own formats.
func (s *Session) isTable() bool {
	return s.Format == output.FormatTable || s.Format == output.FormatWide || !slices.Contains(output.Formats, s.Format)
}

// tableLayout returns how many columns the format shows of v, and what separates them.
func (s *Session) tableLayout(v output.View) (columns int, gap string) {
	switch {
	case v.Header == nil:
		return 2, ": "
	case v.Columns > 0 && s.Format == output.FormatTable:
		return v.Columns, "  "
	}
	return len(v.Header), "  "
}
