package userinput

import (
	"bytes"
	"errors"
	"unicode/utf8"
)

// ErrEmpty is wrapped by the error that EmptyError returns.
var ErrEmpty = errors.New("empty file")

// EmptyError reports that a file has no content.
func EmptyError(name string) error { return &Error{Name: name, Cause: "is empty", kind: ErrEmpty} }

// Normalize prepares the content of a file that may be text or DER for any parser. It returns text
// as UTF-8 without a byte-order mark and with LF line endings, and binary data unchanged. An empty
// or blank file is an error. The result may share memory with b.
func Normalize(name string, b []byte) ([]byte, error) {
	if isBinary(b) {
		return b, nil
	}
	b, err := looseText(name, b)
	if err != nil {
		return nil, err
	}
	if len(bytes.TrimSpace(b)) == 0 {
		return nil, EmptyError(name)
	}
	if bytes.Contains(b, []byte("\r\n")) {
		b = bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n"))
	}
	return b, nil
}

func isBinary(b []byte) bool {
	if _, hasMark := decodeMark(b); hasMark {
		return false
	}
	if bytes.IndexByte(b, 0) >= 0 {
		return true
	}
	// Every DER structure that Chancery reads has an INTEGER or an OBJECT IDENTIFIER.
	return len(b) > 0 && b[0] == derSequence && (!utf8.Valid(b) || bytes.ContainsAny(b, "\x02\x06"))
}
