package userinput

import (
	"encoding/binary"
	"errors"
	"strings"
	"testing"
	"unicode/utf16"
)

// inUTF16 is a text as Windows writes it, with or without its mark.
func inUTF16(order binary.AppendByteOrder, s string, mark bool) []byte {
	var b []byte
	if mark {
		b = order.AppendUint16(b, 0xfeff)
	}
	for _, u := range utf16.Encode([]rune(s)) {
		b = order.AppendUint16(b, u)
	}
	return b
}

func TestText(t *testing.T) {
	const plain = "Grüße, 𝛑\r\nsecond line\n"
	for name, b := range map[string][]byte{
		"UTF-8":                      []byte(plain),
		"UTF-8 with a mark":          []byte("\ufeff" + plain),
		"UTF-16 little-endian":       inUTF16(binary.LittleEndian, plain, true),
		"UTF-16 big-endian":          inUTF16(binary.BigEndian, plain, true),
		"UTF-16 of an empty file":    inUTF16(binary.LittleEndian, "", true),
		"an empty file":              nil,
		"a mark and nothing else":    []byte("\ufeff"),
		"the beginning of that mark": []byte("a"),
	} {
		want := plain
		if len(b) < 4 {
			want = strings.TrimPrefix(string(b), "\ufeff")
			if b != nil && b[0] == 0xff {
				want = ""
			}
		}
		if got, err := Text("f", b); err != nil || got != want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// refused checks that an error names the file, its line and the cause.
func refused(t *testing.T, name string, err error, line int, want string) {
	t.Helper()
	var e *Error
	if !errors.As(err, &e) {
		t.Errorf("%s: %v, want an Error with %q", name, err, want)
		return
	}
	if e.Line != line || !strings.Contains(e.Error(), want) {
		t.Errorf("%s: line %d, %q; want line %d with %q", name, e.Line, e, line, want)
	}
}

func TestTextRefuses(t *testing.T) {
	for _, c := range []struct {
		name string
		b    []byte
		line int
	}{
		{"code page 1252", []byte("a\nb\nGr\xfc\xdfe\n"), 3},
		{"code page 1252 after a mark", []byte("\ufeffGr\xfc\xdfe\n"), 1},
		{"U+FFFD", []byte("a\nGr\ufffde\n"), 2},
		{"UTF-16 without a mark", inUTF16(binary.LittleEndian, "hello", false), 1},
		{"UTF-16 big-endian without a mark", inUTF16(binary.BigEndian, "hello", false), 1},
		{"UTF-16 cut off", inUTF16(binary.LittleEndian, "hello", true)[:7], 1},
		{"UTF-16 with half a pair", append(inUTF16(binary.LittleEndian, "a\n", true), 0, 0xd8), 2},
		{"UTF-32", []byte{0xff, 0xfe, 0, 0, 'a', 0, 0, 0}, 1},
		{"UTF-32 big-endian", []byte{0, 0, 0xfe, 0xff, 0, 0, 0, 'a'}, 1},
		{"binary", []byte("ab\ncd\x00e"), 2},
		{"a spreadsheet", []byte("PK\x03\x04\x14\x00"), 1},
		{"gzip", []byte{0x1f, 0x8b, 8}, 1},
	} {
		_, err := Text("f", c.b)
		refused(t, c.name, err, c.line, "f is not UTF-8 text, or has a damaged character: save it as UTF-8")
	}
}

func TestCRLineEndingsAreRefused(t *testing.T) {
	for _, file := range []string{"# web\raa\rbb\r", "aa # first\rbb\n", string(inUTF16(binary.LittleEndian, "aa\rbb", true))} {
		_, err := List("f", []byte(file), "serial")
		refused(t, file, err, 0, "f has CR line endings")
		_, err = Blocks("f", []byte(file))
		refused(t, file, err, 0, "f has CR line endings")
		_, err = Normalize("f", []byte(file))
		refused(t, file, err, 0, "f has CR line endings")
	}
}
func TestSecret(t *testing.T) {
	for _, file := range []string{"s3cret", "s3cret\n", "s3cret\r\n", "s3cret\n\n"} {
		if got, err := Secret("pin", []byte(file)); err != nil || got != "s3cret" {
			t.Errorf("%q: %q, %v", file, got, err)
		}
	}
	if got, err := Secret("pin", []byte("two words, \"one\" quoted")); err != nil || got != "two words, \"one\" quoted" {
		t.Errorf("blanks and quotes inside of a passphrase: %q, %v", got, err)
	}
	for _, secret := range []string{"\xfcber", "s3\ufffdcret", "\xef\xbbs3cret"} {
		if got, err := Secret("pin", []byte(secret+"\r\n")); err != nil || got != secret {
			t.Errorf("%q: %q, %v", secret, got, err)
		}
	}
	for _, c := range []struct{ file, want string }{
		{"", "is empty"}, {" \n", "is empty"}, {"\ufeffs3cret", "byte-order mark"}, {"s3cret \n", "blank before or after"}, {"\u00a0s3cret", "blank before or after"},
		{"s3cret\nnote", "more than one line"}, {`"s3cret"`, "quotes around"}, {"'s3cret'\n", "quotes around"}, {"s3\x07cret", "control character"},
		{string(inUTF16(binary.LittleEndian, "s3cret", true)), "is UTF-16"}, {string(inUTF16(binary.LittleEndian, "s3cret", false)), "is UTF-16"},
	} {
		_, err := Secret("pin", []byte(c.file))
		refused(t, c.file, err, 0, c.want)
		if err != nil && strings.Contains(err.Error(), "s3") {
			t.Errorf("%q: the error holds the secret: %v", c.file, err)
		}
	}
}

func TestToken(t *testing.T) {
	for _, file := range []string{"chy_a", " chy_a \r\n", "\ufeffchy_a\n", "chy_a\r", `"chy_a"`, string(inUTF16(binary.LittleEndian, "chy_a\r\n", true))} {
		if got, err := Token("token", []byte(file)); err != nil || got != "chy_a" {
			t.Errorf("%q: %q, %v", file, got, err)
		}
	}
	for _, c := range []struct{ file, want string }{{"", "is empty"}, {"chy_a\nchy_b", "one line with a token"}, {"chy_a b", "one line with a token"}, {"chy_\xe9", "not UTF-8"}} {
		_, err := Token("token", []byte(c.file))
		refused(t, c.file, err, strings.Count(c.want, "UTF"), c.want)
	}
}

func TestWord(t *testing.T) {
	reasons := []string{"keyCompromise", "cACompromise", "superseded"}
	for _, s := range []string{"keyCompromise", "keycompromise", "KEY_COMPROMISE", "key-compromise", "Key Compromise", " keyCompromise\n"} {
		if got, ok := Word(s, reasons...); !ok || got != "keyCompromise" {
			t.Errorf("%q: %q, %v", s, got, ok)
		}
	}
	for _, s := range []string{"", "-", "key", "compromise", "keyCompromised"} {
		if got, ok := Word(s, reasons...); ok {
			t.Errorf("%q is taken for %q", s, got)
		}
	}
	if got, ok := Word("es256", "ES256", "ES384"); !ok || got != "ES256" {
		t.Errorf("es256: %q, %v", got, ok)
	}
	if got, ok := Word("AB", "aB", "Ab"); ok {
		t.Errorf("a word that two could be is taken for %q", got)
	}
	if got, ok := Word("Ab", "aB", "Ab"); !ok || got != "Ab" {
		t.Errorf("an exact word: %q, %v", got, ok)
	}
}
