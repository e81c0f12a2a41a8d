package shell

import (
	"os/exec"
	"testing"
)

// TestQuote has a shell print each word again.
func TestQuote(t *testing.T) {
	for _, word := range []string{"", "plain-1.2", "two words", "it's", "$HOME", "=a", "`id`", "~", "a\nb", "*", "ü", `\`, "a$b"} {
		out, err := exec.Command("sh", "-c", "printf %s "+Quote(word)).Output()
		if err != nil || string(out) != word {
			t.Errorf("%q as %s: %q, %v", word, Quote(word), out, err)
		}
	}
	if q := Quote("plain-1.2"); q != "plain-1.2" {
		t.Errorf("a harmless word is %s", q)
	}
}
