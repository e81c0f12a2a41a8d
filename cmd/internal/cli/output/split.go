package output

import (
	"bytes"
	"fmt"
)

// ListText is the text of a view, cut around the items of its list. The text of a longer list has the
// same Head and Tail, and the Items of all its pages with a Separator between them.
type ListText struct {
	Head, Items, Tail []byte
	Separator         string
}

// SplitList encodes a view whose list is not empty. field is the list's name at the top level of
// v.Value. Searching the text is safe, because JSON and TOML escape the line breaks in a value, and
// YAML indents its later lines.
func SplitList(format, field string, v View) (ListText, error) {
	buffer := bytes.NewBufferString("\n") // so that every line follows a line break
	if err := Write(buffer, format, v); err != nil {
		return ListText{}, err
	}
	text := buffer.Bytes()
	start, end, separator := 1, len(text), ""
	switch format {
	case FormatCSV, FormatExcel:
		start += bytes.IndexByte(text[1:], '\n') + 1
	case FormatJSON:
		start = indexAfter(text, "\n  \""+field+"\": [\n")
		end = start + bytes.Index(text[start:], []byte("\n  ]"))
		separator = ",\n"
	case FormatYAML:
		start = indexAfter(text, "\n"+field+":\n")
		end = start + sectionLength(text[start:], "")
	case FormatTOML:
		heading := "[[" + field + "]]\n"
		start = indexAfter(text, "\n"+heading) - len(heading)
		section := text[max(start, 0):]
		end = start + len(bytes.TrimRight(section[:sectionLength(section, heading)], "\n"))
		separator = "\n\n"
	}
	if start <= 0 || end < start {
		return ListText{}, fmt.Errorf("the %s output has no list of %s", format, field)
	}
	return ListText{Head: text[1:start], Items: text[start:end], Tail: text[end:], Separator: separator}, nil
}

// indexAfter returns the offset at which the first marker in text ends, or 0 if there is none.
func indexAfter(text []byte, marker string) int {
	i := bytes.Index(text, []byte(marker))
	if i < 0 {
		return 0
	}
	return i + len(marker)
}

// sectionLength returns the offset of the first line that starts a top-level field or table, other than heading.
func sectionLength(text []byte, heading string) (size int) {
	for line := range bytes.Lines(text) {
		startsField := line[0] == '[' || (line[0] >= 'a' && line[0] <= 'z')
		if startsField && string(line) != heading {
			break
		}
		size += len(line)
	}
	return size
}
