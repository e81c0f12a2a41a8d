package quote

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestString(t *testing.T) {
	for text, want := range map[string]string{
		"":                `""`,
		"say \"hi\"\\\n":  `"say \"hi\"\\\n"`,
		"Zo\u00eb\u00a0":  "\"Zo\u00eb\\u00a0\"",
		"\xff\ufffd\xc3":  "\"\\xff\ufffd\\xc3\"",
		"\U0001fae8 (15)": "\"\U0001fae8 (15)\"",
		"\U0001fae9 (16)": `"\U0001fae9 (16)"`,
		"\u20c1 (17)":     `"\u20c1 (17)"`,
	} {
		if got := String(text); got != want {
			t.Errorf("String(%+q) = %+q, want %+q", text, got, want)
		}
	}
}

func TestEveryRuneIsQuotedAsByGo126(t *testing.T) {
	// This is the hash of what strconv.Quote returns for the same text in Go 1.26.8.
	const want = "816110a5962bd6305ceb4118e002a5584d4b0f55bc6e12095acb1e76a517a340"
	var text strings.Builder
	for r := range utf8.MaxRune + 1 {
		text.WriteRune(r)
	}
	if got := fmt.Sprintf("%x", sha256.Sum256([]byte(String(text.String())))); got != want {
		t.Errorf("got the hash %s, want %s", got, want)
	}
}
