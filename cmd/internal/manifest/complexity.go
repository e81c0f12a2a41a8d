package manifest

import (
	"fmt"
	"strings"
)

// The TOML decoder's time and memory per value grow with the length and depth of its full key.
const (
	maxDepth    = 8   // nested brackets and braces
	maxKeyDots  = 8   // dots in one key
	maxKeyBytes = 300 // of one key or table header
)

// checkComplexity rejects TOML that would be expensive to decode, and returns the offending line.
// It leaves syntax errors to the decoder.
func checkComplexity(text string) (line int, err error) {
	var depth, dots, start int // start is the offset of the current key
	header := false
	for i := 0; i < len(text) && err == nil; i++ {
		c := text[i]
		if c == '=' || c == ']' && header {
			if dots > maxKeyDots || i-start > maxKeyBytes && len(strings.TrimSpace(text[start:i])) > maxKeyBytes {
				err = fmt.Errorf("a key must have at most %d bytes and %d dots", maxKeyBytes, maxKeyDots)
			}
		}
		switch c {
		case '#':
			i += len(firstLine(text[i:])) - 1
		case '"', '\'':
			i += stringLength(text[i:]) - 1
		case '.':
			dots++
		case '[', '{':
			header = header || c == '[' && depth == 0 && (start == 0 || text[start-1] == '\n')
			if depth++; depth > maxDepth {
				err = fmt.Errorf("lists and tables must be nested at most %d deep", maxDepth)
			}
		case ']', '}':
			depth, header = max(depth-1, 0), false
		}
		if err != nil {
			return 1 + strings.Count(text[:i], "\n"), err
		}
		if strings.IndexByte("\n=,[]{}", c) >= 0 {
			dots, start = 0, i+1
		}
	}
	return 0, nil
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}

// stringLength returns the length of the TOML string at the start of text, including its quotes.
func stringLength(text string) int {
	mark := text[:1]
	if triple := strings.Repeat(mark, 3); strings.HasPrefix(text, triple) {
		mark = triple
	}
	for i := len(mark); i < len(text); i++ {
		switch {
		case text[i] == '\\' && mark[0] == '"':
			i++
		case strings.HasPrefix(text[i:], mark):
			end := i + len(mark)
			for len(mark) == 3 && end < len(text) && text[end] == mark[0] { // the content may end with quotes
				end++
			}
			return end
		}
	}
	return len(text)
}
