package scan

import (
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
)

func TestCommentAcrossWindows(t *testing.T) {
	line := string(ssh.MarshalAuthorizedKey(must(ssh.NewPublicKey(newEd25519().Public()))))
	for _, before := range []int{0, windowSize - lookahead - 10, windowSize - 10} {
		input := strings.Repeat("\n", before) + "# " + line + line
		var lines []int
		err := (&Scanner{Trusted: true}).Scan(t.Context(), strings.NewReader(input), func(f Find) error {
			lines = append(lines, f.Line)
			return nil
		})
		if err != nil || len(lines) != 1 || lines[0] != before+2 {
			t.Errorf("after %d lines, found keys in the lines %v: %v", before, lines, err)
		}
	}
}

func FuzzEraseDistrusted(f *testing.F) {
	f.Add("# a\nb \"#c\\n #d\" e\r@revoked f")
	f.Fuzz(func(t *testing.T, text string) {
		window := []byte("\n" + text + "\nkey")
		eraseDistrusted(window)
		if got := string(window); !strings.HasSuffix(got, "\nkey") || strings.Count(got, "\n") != strings.Count(text, "\n")+2 {
			t.Errorf("%q became %q", text, got)
		}
	})
}
