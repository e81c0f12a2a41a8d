package daemon

import (
	"strings"
	"testing"
)

func TestBackupHookShellSyntax(t *testing.T) {
	for hook, want := range map[string]string{
		"upload,&&,notify":             "&&",
		"upload,>log":                  ">log",
		"upload,2>&1":                  "2>&1",
		"upload,$BUCKET":               "$BUCKET",
		"upload,--to,s3://a?b=c&d":     "",
		"sh,-c,upload $@ && notify,sh": "",
		"sh,-c,$UPLOAD":                "",
	} {
		if got := shellSyntax(strings.Split(hook, ",")); got != want {
			t.Errorf("%s: got %q, want %q", hook, got, want)
		}
	}
}
