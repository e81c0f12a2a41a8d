package wire

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestParseAnySerial(t *testing.T) {
	for text, want := range map[string]lifecycle.RawSerial{
		"0": "00", "2": "02", " 0x7F ": "7f", "80": "0080", "00:00:C8": "00c8", "1a-2b-3c": "1a2b3c", "1a 2b": "1a2b",
		"": "", ":": "", "-1": "", "+1": "", "1_0": "", "a.pem": "", strings.Repeat("1", 66): "", strings.Repeat("0", 300): "",
	} {
		if got, err := ParseAnySerial(text); (err == nil) != (want != "") || err == nil && got != want {
			t.Errorf("ParseAnySerial(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

func FuzzParseAnySerial(f *testing.F) {
	f.Add("00:C8")
	f.Fuzz(func(t *testing.T, text string) {
		serial, err := ParseAnySerial(text)
		if err != nil {
			return
		}
		if again, err := ParseAnySerial(string(serial)); again != serial || err != nil {
			t.Errorf("%q parses as %s, and that as %s (%v)", text, serial, again, err)
		}
	})
}
