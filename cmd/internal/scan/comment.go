package scan

import "bytes"

const (
	// lineIndent includes the bytes of the byte-order marks of UTF-8 and UTF-16.
	lineIndent = " \t\xef\xbb\xbf\xff\xfe"

	endOfLine       = "\n\r\x00"
	endOfQuotedLine = endOfLine + `\"'`
)

var indentation = alphabetOf(lineIndent)

// eraseDistrusted overwrites the lines that give no trust with spaces: comments, and the @revoked lines of
// known_hosts. Their markers remain, so that the next window can erase the rest of a line.
//
// A key that is erased by mistake would pass as harmless. Therefore, # begins a comment only at the start
// of a line, which may be a line within a quoted string.
func eraseDistrusted(window []byte) {
	for _, marker := range []string{"#", "@revoked"} {
		erased := 0
		for i := range occurrences(window, marker, 0, len(window)) {
			if i < erased {
				continue
			}
			before, rest := window[:indentation.start(window, i)], window[i+len(marker):]
			var terminators string
			switch last := lastByte(before); {
			case last == '\n' || last == '\r':
				terminators = endOfLine
			case bytes.HasSuffix(before, []byte(`\n`)), lastByte(window[:i]) == '"':
				terminators = endOfQuotedLine
			default:
				continue
			}
			if n := bytes.IndexAny(rest, terminators); n >= 0 {
				rest = rest[:n]
			}
			for j := range rest {
				rest[j] = ' '
			}
			erased = i + len(marker) + len(rest)
		}
	}
}
