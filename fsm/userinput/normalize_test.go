package userinput_test

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/userinput"
)

func TestNormalize(t *testing.T) {
	for in, want := range map[string]string{
		"\ufeffa\r\nb\r\n":                   "a\nb\n",
		"\xff\xfea\x00\r\x00\n\x00":          "a\n",
		"\xfe\xff\x00a":                      "a",
		"0a1b\r\n":                           "0a1b\n",
		"\x30\x04\x02\x02\r\n":               "\x30\x04\x02\x02\r\n",
		"\x30\x80\x02\x02\r\n\x00\x00":       "\x30\x80\x02\x02\r\n\x00\x00",
		"\xfe\xed\xfe\xed\x00\x00\x00\x02\r": "\xfe\xed\xfe\xed\x00\x00\x00\x02\r",
	} {
		if got, err := userinput.Normalize("f", []byte(in)); err != nil || string(got) != want {
			t.Errorf("Normalize(%q) = %q, %v, want %q", in, got, err, want)
		}
	}
	for in, want := range map[string]string{"": "f is empty", "\ufeff \r\n": "f is empty", "\xff\xfe": "f is empty", "\xff\xfea\x00b": "is not UTF-8", "\xff\xfe\x00\x00a\x00\x00\x00": "is not UTF-8"} {
		if _, err := userinput.Normalize("f", []byte(in)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Normalize(%q) error = %v, want %q", in, err, want)
		}
	}
}
