package cmdutil

import (
	"encoding/hex"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// CleanText joins the lines of a text and redacts tokens. It refuses other control characters,
// because the text is written to logs and terminals.
func CleanText(what, s string) (string, error) {
	if !utf8.ValidString(s) {
		return "", Usagef("%s is not UTF-8: set your terminal or script encoding to UTF-8", what)
	}
	s = userinput.Redact(userinput.Line(s))
	for _, r := range s {
		if !lifecycle.Printable(string(r)) {
			return "", Usagef("%s must not contain the character %U%s", what, r, characterText(r))
		}
	}
	return s, nil
}

func characterText(r rune) string {
	switch {
	case r == 0x1b:
		return " (a terminal escape)"
	case r == utf8.RuneError:
		return " (the replacement character, a sign of an encoding error)"
	case unicode.Is(unicode.Cf, r):
		return " (a text direction control)"
	}
	return " (a control character)"
}

// ParseLabels reads a list of k=v.
func ParseLabels(list []string) (map[string]string, error) {
	out := map[string]string{}
	for _, l := range list {
		l, err := CleanText("--label", l)
		if err != nil {
			return nil, err
		}
		k, v, found := strings.Cut(l, "=")
		k, v = strings.TrimSpace(k), strings.TrimSpace(v)
		if !found || k == "" {
			return nil, Usagef("invalid label %q: use KEY=VALUE, such as team=release", l)
		}
		if _, twice := out[k]; twice {
			return nil, Usagef("duplicate label %q", k)
		}
		out[k] = v
	}
	return out, nil
}

// DecodeHex decodes hex digits, also with colons between them or 0x before them. It returns nil
// for anything else.
func DecodeHex(s string) []byte {
	raw, err := hex.DecodeString(strings.ReplaceAll(strings.TrimPrefix(s, "0x"), ":", ""))
	if err != nil {
		return nil
	}
	return raw
}

// EncodeUTF16 returns the text as PowerShell 5 writes it into a file.
func EncodeUTF16(text []byte) []byte {
	var b []byte
	for _, unit := range utf16.Encode([]rune(output.ByteOrderMark + string(text))) {
		b = append(b, byte(unit), byte(unit>>8))
	}
	return b
}
