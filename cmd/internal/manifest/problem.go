package manifest

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

// maxProblems limits the length of an error message, and the time spent looking up lines.
const maxProblems = 20

// A path locates a table or a field in a file.
type path []string

func pathOf(table Table, name string) path {
	if table == Settings {
		return path{string(table)}
	}
	return path{string(table), name}
}

func (p path) with(names ...string) path { return slices.Concat(p, names) }

func (p path) String() string {
	var b strings.Builder
	for i, name := range p {
		switch {
		case i > 0 && isIndex(name):
			b.WriteString(name)
		case i > 0:
			b.WriteString("." + quoteKey(name))
		default:
			b.WriteString(quoteKey(name))
		}
	}
	return b.String()
}

func index(i int) string { return fmt.Sprintf("[%d]", i) }

func isIndex(name string) bool {
	return len(name) > 2 && name[0] == '[' && strings.TrimLeft(name[1:], "0123456789") == "]"
}

// problems collects the mistakes in a file, so that one run reports all of them.
type problems struct {
	file  *File
	lines []string
	count int
}

func (p *problems) addf(at path, format string, args ...any) {
	if p.count++; p.count <= maxProblems {
		p.lines = append(p.lines, p.file.locate(at)+": "+fmt.Sprintf(format, args...))
	}
}

// check records err, and reports whether it is nil.
func (p *problems) check(at path, err error) bool {
	if err != nil {
		p.addf(at, "%v", err)
	}
	return err == nil
}

func (p *problems) err() error {
	switch {
	case p.count == 0:
		return nil
	case p.count == 1:
		return errors.New(p.lines[0])
	case p.count > maxProblems:
		p.lines = append(p.lines, fmt.Sprintf("and %d more", p.count-maxProblems))
	}
	return fmt.Errorf("found %d problems:\n  %s", p.count, strings.Join(p.lines, "\n  "))
}

// locate returns a position such as "pki.toml:12: keys.web.purpose".
func (f *File) locate(at path) string {
	if line := f.line(at); line > 0 {
		return fmt.Sprintf("%s:%d: %s", f.name, line, at)
	}
	return fmt.Sprintf("%s: %s", f.name, at)
}

// line returns the line of a field or of the closest table around it, or 0 if it is unknown.
func (f *File) line(at path) (line int) {
	table := f.primitives
	for i, name := range at {
		value, ok := table[name]
		// The decoder stores one position for all elements of an array of tables.
		if !ok || i+1 < len(at) && isIndex(at[i+1]) && f.meta.Type(at[:i+1]...) == "ArrayHash" {
			break
		}
		// The decoder reveals positions only in errors.
		if e, ok := errors.AsType[toml.ParseError](f.meta.PrimitiveDecode(value, &positionProbe{})); ok && e.Position.Line > 0 {
			line = e.Position.Line
		}
		if table = nil; f.meta.PrimitiveDecode(value, &table) != nil {
			break
		}
	}
	return line
}

type positionProbe struct{}

func (*positionProbe) UnmarshalTOML(any) error { return errors.ErrUnsupported }
