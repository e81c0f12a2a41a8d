package softkey

import "testing"

// Released versions encrypted keys with these results. "" means that they used the file's bytes.
func TestPassphraseReadingsAreFrozen(t *testing.T) {
	const phrase = "correct horse"
	var littleEndian, bigEndian string
	for _, c := range phrase {
		littleEndian += string(c) + "\x00"
		bigEndian += "\x00" + string(c)
	}
	for file, want := range map[string]string{
		phrase + "\r\n":                        phrase,
		"\ufeff" + phrase + "\r\n":             phrase,
		"\ufeff" + phrase + "\ufffd":           phrase + "\ufffd",
		phrase + "\ufffd\n":                    phrase + "\ufffd",
		phrase + "\rbattery":                   phrase + "\nbattery",
		phrase + "\rbattery\n":                 phrase + "\rbattery",
		"\xff\xfe" + littleEndian + "\n\x00":   phrase,
		"\xff\xfe" + littleEndian + "\xfd\xff": phrase + "\ufffd",
		"\xfe\xff" + bigEndian:                 phrase,
		"\xfe\xff" + bigEndian + "\x00":        "",
		"\xff\xfe" + littleEndian + "\x00\xd8": "",
		littleEndian:                           "",
		"\ufeff" + phrase + "\xfc":             "",
		phrase + "\x00":                        "",
		"%PDF-" + phrase + "\n":                "",
	} {
		ring := &keyring{secret: []byte(file)}
		ring.readAgain()
		if string(ring.clean) != want {
			t.Errorf("%q: got %q, want %q", file, ring.clean, want)
		}
	}
}
