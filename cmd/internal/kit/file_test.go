package kit

import (
	"bytes"
	"encoding/binary"
	"os"
	"strings"
	"testing"
	"unicode/utf16"

	"filippo.io/age/armor"
)

func TestParseIgnoresLayout(t *testing.T) {
	k := newKit()
	replace := func(pairs ...string) func(string) string { return strings.NewReplacer(pairs...).Replace }
	for name, change := range map[string]func(string) string{
		"trailing blanks":   replace("\n", " \t\n"),
		"indented":          replace("\n", "\n\u00a0   "),
		"double spaced":     replace("\n", "\r\n\r\n"),
		"one line":          replace("\n", " "),
		"page breaks":       replace(armor.Footer, armor.Footer+"\n\fPage 2 [copy]\n"),
		"title":             func(s string) string { return "Kit - copy 2\n" + s + "Printed in May\n" },
		"title in cp1252":   func(s string) string { return "Schl\xfcssel\n" + s },
		"title like labels": func(s string) string { return "[keys] [custodian: Dana]\n" + s },
		"UTF-16": func(s string) string {
			var b []byte
			for _, unit := range utf16.Encode([]rune("\ufeff" + s)) {
				b = binary.LittleEndian.AppendUint16(b, unit)
			}
			return string(b)
		},
	} {
		for _, a := range []Access{secret, custodians(2, "Zoë O'Neil", "bob")} {
			if err := k.Verify([]byte(change(string(encryptFor(k, a)))), a); err != nil {
				t.Errorf("%s, threshold %d: %v", name, a.Threshold, err)
			}
		}
	}
}

func TestParseRejectsTwoKits(t *testing.T) {
	k := newKit()
	for _, a := range []Access{secret, custodians(2, "alice", "bob")} {
		for _, copies := range []int{2, 100} {
			_, err := Parse("kit", bytes.Repeat(encryptFor(k, a), copies))
			wantError(t, err, "more than one kit")
		}
	}
}

func TestPassphraseForms(t *testing.T) {
	const composed, decomposed, cp1252 = "gr\u00fcne Pferde", "gru\u0308ne Pferde", "gr\xfcne Pferde"
	k := newKit()
	for _, tt := range []struct{ stored, typed string }{{composed, decomposed}, {decomposed, composed}, {cp1252, cp1252}} {
		_, key, err := must(Parse("kit", must(k.Encrypt(PassphraseKey(tt.stored))))).Open(tt.typed)
		// age and older releases accept only the stored form, so a ceremony must not change it.
		if err != nil || key.passphrase != tt.stored {
			t.Errorf("opening %+q with %+q: key %+q, %v", tt.stored, tt.typed, key.passphrase, err)
		}
	}
}

func TestDamagedAgeHeader(t *testing.T) {
	body := must(Parse("kit", encryptFor(newKit(), secret))).body
	_, err := open(must(formatFile(bytes.Replace(body, []byte(" 2\n"), []byte(" 30\n"), 1), nil)), secret)
	wantError(t, err, "is damaged") // instead of using 1 TiB
	salt := bytes.Index(body, []byte("scrypt ")) + len("scrypt ")
	copy(body[salt:], "AAAAAAAAAAAAAAAA")
	_, err = open(must(formatFile(body, nil)), secret)
	wantError(t, err, "the passphrase is wrong, or this copy of the kit is damaged")
}

func FuzzParse(f *testing.F) {
	f.Add(must(os.ReadFile(storedKit)))
	f.Add(must(formatFile([]byte("body"), nil)))
	f.Add(must(formatFile([]byte("body"), &sharing{2, []encryptedShare{{"alice", []byte("a")}, {"bob", []byte("b")}}})))
	f.Fuzz(func(t *testing.T, data []byte) {
		file, err := Parse("kit", data)
		if err != nil {
			return
		}
		if n := len(file.Custodians()); n > maxCustodians || file.Threshold() > n || n > 0 && file.Threshold() < 1 {
			t.Fatalf("accepted a threshold of %d with %d custodians", file.Threshold(), n)
		}
		formatted, err := formatFile(file.body, file.sharing)
		if err != nil {
			return // too large
		}
		again, err := Parse("kit", formatted)
		if err != nil || !bytes.Equal(must(formatFile(again.body, again.sharing)), formatted) {
			t.Fatalf("the file changes when it is parsed again: %v\n%s", err, formatted)
		}
		if k, _, err := file.openAs(custodians(2, "alice", "bob")); err == nil && k.Public().RecoveryKeySHA256() != storedRecoveryKey {
			t.Fatal("opened a different kit")
		}
	})
}
