package report_test

import (
	"testing"

	"github.com/chancery-project/chancery/authority/report"
)

func TestOwnerResembles(t *testing.T) {
	const carol = "carol@example.com"
	for _, c := range []struct {
		wanted, other string
		want          bool
	}{
		{carol, "Carol@Example.com", true},
		{carol, "carol @example.com\u00a0", true},
		{carol, "carol\u200b@example.com", true},
		{carol, "carol\uff20example.com", true},
		{carol, "Carol Jones <carol@example.com>", true},
		{carol, "dave@example.com,'CAROL@example.com'", true},
		{carol, "Ask mailto:carol@example.com.", true},
		{"Carol Jones <carol@example.com>", carol, true},
		{"carol", carol, true},
		{"carol", "Carol Jones <carol@example.com>", true},
		{"web team", "Web\u00a0 Team", true},
		{"Jos\u00e9", "jose\u0301", true},
		{"Straße", "STRASSE", true},
		{carol, "xcarol@example.com", false},
		{carol, "ann.carol@example.com", false},
		{carol, "o'carol@example.com", false},
		{carol, "carol@example.com.au", false},
		{carol, "carol@example.org", false},
		{"carol", "Carol Smith <smith@example.com>", false},
		{"carol", "caroline@example.com", false},
		{"web", "web team", false},
		{"Ann @ web", "Bob @ web", false},
	} {
		if got := report.SpellingOf(c.wanted).Resembles(report.SpellingOf(c.other)); got != c.want {
			t.Errorf("%q and %q: got %t", c.wanted, c.other, got)
		}
	}
}
