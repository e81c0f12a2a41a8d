package api

import (
	"bytes"
	"unicode/utf8"

	"github.com/chancery-project/chancery/transport/wire"
)

// unicodeText checks a body's declared charset, and removes the UTF-8 byte order mark that programs
// on Windows send. JSON is UTF-8 (RFC 8259 section 8.1), which the decoder verifies. Any other
// charset is accepted if the body is pure ASCII.
func unicodeText(b []byte, charset string) ([]byte, error) {
	b, hasMark := bytes.CutPrefix(b, []byte("\ufeff"))
	isUTF8 := hasMark || charset == "" || charset == "utf-8" || charset == "utf8"
	if !isUTF8 && bytes.ContainsFunc(b, func(r rune) bool { return r >= utf8.RuneSelf }) {
		return nil, wire.Errorf(wire.Malformed, "the body is in the charset %.40q: JSON is sent in UTF-8", charset)
	}
	return b, nil
}
