package userinput

import (
	"bytes"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Text returns text as UTF-8 without a byte order mark. It reads UTF-16 if a mark declares it, and
// refuses other encodings, because a wrong guess would silently change names. It also refuses
// U+FFFD, which shows that an earlier conversion has lost a character.
func Text(name string, b []byte) (string, error) {
	b, err := text(name, b)
	if err != nil {
		return "", err
	}
	return string(b), nil
}

// text is Text without a copy where there is nothing to change.
func text(name string, b []byte) ([]byte, error) {
	b, _ = decodeMark(b)
	return b, checkText(name, b, "\x00\ufffd")
}

// looseText is text for formats that ignore what surrounds their content, such as PEM. Unless the
// input is UTF-16, its bytes above ASCII may be in any encoding.
func looseText(name string, raw []byte) ([]byte, error) {
	b, _ := decodeMark(raw)
	if !bytes.HasSuffix(raw, b) {
		return b, checkText(name, b, "\x00\ufffd")
	}
	return b, checkText(name, b, "\x00")
}

// decodeMark removes a byte order mark, and converts the UTF-16 that one declares. Damaged UTF-16
// becomes U+FFFD, and UTF-32LE gets NULs. Input that needs no conversion is not copied, so that a
// caller can clear a private key.
func decodeMark(b []byte) (decoded []byte, hasMark bool) {
	if len(b) == 0 || b[0] < utf8.RuneSelf {
		return b, false
	}
	decoded, _, _ = transform.Bytes(unicode.BOMOverride(transform.Nop), b) // it replaces instead of failing
	if bytes.HasSuffix(b, decoded) {
		clear(decoded)
		return b[len(b)-len(decoded):], len(decoded) < len(b)
	}
	return decoded, true
}

// checkText refuses the characters in forbidden, where U+FFFD also matches invalid UTF-8. It refuses
// CR line endings too, because a parser would see one line, which may begin with a comment.
func checkText(name string, b []byte, forbidden string) error {
	if i := bytes.IndexAny(b, forbidden); i >= 0 {
		return &Error{Name: name, Line: lineAt(b, i), Cause: "is not UTF-8 text, or has a damaged character", Remedy: "save it as UTF-8 plain text"}
	}
	if lines := bytes.TrimSpace(b); bytes.ContainsRune(lines, '\r') && !bytes.ContainsRune(lines, '\n') {
		return &Error{Name: name, Cause: "has CR line endings", Remedy: "save it with LF or CRLF line endings"}
	}
	return nil
}

// lineAt is the number of the line in which byte i stands.
func lineAt(b []byte, i int) int { return 1 + bytes.Count(b[:min(i, len(b))], []byte("\n")) }
