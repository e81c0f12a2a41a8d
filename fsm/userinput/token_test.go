package userinput_test

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/userinput"
)

func TestRedact(t *testing.T) {
	const id = "3f9c2a7be01d4c58"
	secret := strings.Repeat("aB-_3", 8) + "xyz"
	for _, tt := range []struct{ in, redacted, id string }{
		{"chy_" + id + "_" + secret, "chy_" + id + "_REDACTED", id},
		{"chysession_" + id + "_" + secret, "chysession_" + id + "_REDACTED", id},
		{" chy_" + id + "_" + secret[:19] + "\n", " chy_" + id + "_REDACTED\n", id},
		{"chy_enrol_" + secret, "chy_enrol_REDACTED", ""},
		{`no "chyjoin_` + secret + `" or chy_enrol_` + secret, `no "chyjoin_REDACTED" or chy_enrol_REDACTED`, ""},
		{"open eyJhbGciOiJFUzI1NiJ9.eyJzdWIiOiJ4In0." + secret + ": not found", "open eyJhbGciOiJFUzI1NiJ9.eyJzdWIiOiJ4In0.REDACTED: not found", ""},
		{id, id, id},
		{"a token begins with chy_ or chyjoin_; see hierarchy_of_certificates", "a token begins with chy_ or chyjoin_; see hierarchy_of_certificates", ""},
	} {
		got := userinput.Redact(tt.in)
		if got != tt.redacted || userinput.HasToken(got) || userinput.Redact(got) != got {
			t.Errorf("Redact(%q) = %q, want %q", tt.in, got, tt.redacted)
		}
		want := tt.id
		if want == "" {
			want = tt.redacted
		}
		if a, b := userinput.TokenID(tt.in), userinput.TokenID(got); a != want || b != want {
			t.Errorf("TokenID(%q) = %q, and %q after redaction; want %q", tt.in, a, b, want)
		}
	}
}
