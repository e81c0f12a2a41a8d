package pki

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"unicode"

	"golang.org/x/net/idna"
)

func TestHostNamesFollowUnicode15(t *testing.T) {
	for host, want := range map[string]string{
		"B\u00fccher.test":     "xn--bcher-kva.test",
		"stra\u00dfe.test":     "xn--strae-oqa.test",
		"STRA\u1e9eE.test":     "strasse.test",
		"\U0002ebf0.test":      "", // added in Unicode 15.1
		"xn--8g0n.test":        "", // the same
		"pay\u2063roll.test":   "", // later versions drop this invisible character
		"a=\u0338b.test":       "", // it is composed to U+2260
		"\u10a0\u10a1.example": "",
	} {
		if got, err := hostToASCII(host); got != want || (err == nil) != (want != "") {
			t.Errorf("hostToASCII(%+q) = %q, %v; want %q", host, got, err, want)
		}
	}
}

func TestEveryCharacterInHostNamesAsWithGo126(t *testing.T) {
	// This is the result with idna.Lookup.ToASCII in Go 1.26.8.
	const want = "5f8efe2bf79f670605730ea0f2204adb5da68aaab5feabdf27ded9f201782de1"
	sum := sha256.New()
	for r := rune(0); r < 0x40000; r++ {
		host := "a" + string(r)
		encoded, _ := idna.Punycode.ToASCII(host) // an invalid result is an input as well
		for _, name := range []string{host, encoded} {
			if ascii, err := hostToASCII(name); err == nil {
				sum.Write([]byte(name + " " + ascii + "\n"))
			}
		}
	}
	if got := fmt.Sprintf("%x", sum.Sum(nil)); got != want {
		t.Errorf("with Unicode %s, got the hash %s, want %s", unicode.Version, got, want)
	}
}

func TestSubjectVariableFollowsUnicode15(t *testing.T) {
	for value, want := range map[string]bool{"Zo\u00eb \u674e": true, "\U0002ebf0": false} {
		if got := subjectPattern.accepts("CN=", "CN=", value); got != want {
			t.Errorf("%+q is accepted: %t, want %t", value, got, want)
		}
	}
}
