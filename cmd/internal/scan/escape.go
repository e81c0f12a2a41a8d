package scan

import (
	"bytes"
	"encoding/hex"
	"unicode/utf8"
)

var (
	urlText  = newAlphabet("%+/-_.~=*!'(),:@")
	lowerHex = alphabetOf("0123456789abcdef")
	anyHex   = alphabetOf("0123456789abcdefABCDEF")
)

func isPercentEscape(text []byte) bool {
	return len(text) >= 3 && text[0] == '%' && anyHex[text[1]] && anyHex[text[2]]
}

// isEscape reports whether text begins with an escape that may stand for a digit of base64.
func isEscape(text []byte) bool {
	if !hasPrefix(text, `\`) {
		return isPercentEscape(text)
	}
	return isEscapedDigit(bytes.TrimLeft(text, `\`))
}

// isEscapedDigit reports whether text, which follows a backslash, stands for a digit of base64.
func isEscapedDigit(text []byte) bool {
	return hasPrefix(text, "/") || hasPrefix(text, "u002B") || hasPrefix(text, "u002b")
}

// percentEncoded decodes the parts of URLs and forms that have an escape in text[from:to].
func (f *finder) percentEncoded(text []byte, from, to int) {
	for i := range occurrences(text, "%", from, to) {
		if i < f.ends.percent || !isPercentEscape(text[i:]) {
			continue
		}
		f.ends.percent = urlText.end(text, i)
		value := text[urlText.start(text, i):f.ends.percent]
		if len(value) < minRun {
			continue
		}
		f.offset = i
		// A plus sign is a space in a form, and itself elsewhere.
		mayBeForm := bytes.IndexByte(value, '+') >= 0 && !bytes.Contains(value, []byte("%20"))
		if mayBeForm {
			f.nest(percentDecode(value, ' '))
		}
		if !mayBeForm || !bytes.Contains(value, []byte("%2B")) {
			f.nest(percentDecode(value, '+'))
		}
	}
}

// percentDecode is like url.QueryUnescape, but retains invalid escapes, and drops the name of a parameter
// whose value is binary.
func percentDecode(text []byte, plus byte) []byte {
	data := make([]byte, 0, len(text))
	for i := 0; i < len(text); i++ {
		switch {
		case isPercentEscape(text[i:]):
			data, _ = hex.AppendDecode(data, text[i+1:i+3]) // both digits are valid
			i += 2
		case text[i] == '+':
			data = append(data, plus)
		default:
			data = append(data, text[i])
		}
	}
	name, _, ok := bytes.Cut(text, []byte("="))
	if !ok || bytes.IndexByte(name, '%') >= 0 {
		return data
	}
	if value := data[len(name)+1:]; bytes.IndexByte(value, 0) >= 0 || containerOf(value) != nil {
		return value
	}
	return data
}

// unescape removes one level of the escapes that occur in encoded keys, and retains all others.
func unescape(text []byte) []byte {
	data := make([]byte, 0, len(text))
	for i := 0; i < len(text); i++ {
		c := text[i]
		if c == '\\' && i+1 < len(text) {
			var length int
			c, length = escapedByte(text[i+1:])
			i += length
		}
		data = append(data, c)
	}
	return data
}

// escapedByte returns the byte that a backslash before text stands for, and how much of text that consumes.
func escapedByte(text []byte) (c byte, length int) {
	switch text[0] {
	case '\\', '"', '/':
		return text[0], 1
	case 'n':
		return '\n', 1
	case 'r':
		return '\r', 1
	case 't':
		return '\t', 1
	}
	switch code := text[:min(len(text), len("u0000"))]; string(code) {
	case "u002B", "u002b":
		return '+', len(code)
	case "u003D", "u003d":
		return '=', len(code)
	}
	return '\\', 0
}

// unescapeLine removes one level of escapes from the line around text[i].
func unescapeLine(text []byte, i int) (data []byte, line span) {
	line.start = bytes.LastIndexByte(text[:i], '\n') + 1
	escaped, _, _ := bytes.Cut(text[line.start:], []byte("\n"))
	line.end = line.start + len(escaped)
	return unescape(escaped), line
}

// escapedDigits decodes the lines in which an escape may interrupt base64, as in JSON from PHP.
func (f *finder) escapedDigits(text []byte, from, to int) {
	for i := range occurrences(text, `\`, from, to) {
		if i >= f.ends.escapedDigits && isEscapedDigit(text[i+1:]) {
			data, line := unescapeLine(text, i)
			f.offset, f.ends.escapedDigits = i, line.end
			if len(data) >= minRun && utf8.Valid(data) { // a keystore may have these bytes by chance
				f.nest(data)
			}
		}
	}
}

// backslashEscaped decodes the line of a run that ends at an escape, such as a document in a JSON string.
// The result is a fragment, because other lines may continue it.
func (f *finder) backslashEscaped(text []byte, run span) {
	if run.start < f.ends.unescaped || !hasPrefix(bytes.TrimLeft(text[run.end:], "="), `\`) {
		return
	}
	data, line := unescapeLine(text, run.start)
	f.ends.unescaped = line.end
	for i := range occurrences(text, `\`, line.start, line.end) {
		if isEscapedDigit(text[i+1:]) {
			return // escapedDigits decodes it
		}
	}
	if len(data) < line.len() {
		f.decoded(data, true)
	}
}
