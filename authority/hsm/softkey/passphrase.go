package softkey

import (
	"bytes"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
)

// passphraseText returns the text in a passphrase file, or false if the file counts only as bytes.
// Stored keys are encrypted with the result, so it must never change for any input. That is why
// this function does not use package userinput.
func passphraseText(file []byte) (string, bool) {
	for _, prefix := range []string{"PK\x03\x04", "%PDF-", `{\rtf`} {
		if bytes.HasPrefix(file, []byte(prefix)) {
			return "", false
		}
	}
	for _, e := range []encoding.Encoding{
		unicode.UTF8BOM,
		unicode.UTF16(unicode.LittleEndian, unicode.UseBOM),
		unicode.UTF16(unicode.BigEndian, unicode.UseBOM),
		unicode.UTF8,
	} {
		// Only undamaged text with this encoding's byte order mark survives the round trip.
		text, err := e.NewDecoder().String(string(file))
		if err != nil {
			continue
		}
		if again, err := e.NewEncoder().String(text); err != nil || again != string(file) {
			continue
		}
		if !strings.Contains(text, "\n") {
			text = strings.ReplaceAll(text, "\r", "\n")
		}
		return text, !strings.Contains(text, "\x00")
	}
	return "", false
}
