package cmdutil

import (
	"context"
	"strings"
	"testing"
	"time"
)

func TestExecute(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	stop() // a request to stop does not end it
	for line, want := range map[string]string{
		"":                                   "",
		"true":                               "",
		`sh,-c,test "$X" = "1 2"`:            "",
		`sh,-c,echo no such server; exit 3`:  "exit code 3: no such server",
		"sleep,3600":                         "timed out after",
		"/nonexistent/program":               "--exec:",
		"sh,-c,yes | head -c 100000; exit 1": "exit code 1",
	} {
		words := strings.FieldsFunc(line, func(r rune) bool { return r == ',' })
		timeout := time.Minute
		if line == "sleep,3600" {
			timeout = 100 * time.Millisecond
		}
		err := RunHook(ctx, words, timeout, "X=1 2")
		if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || len(err.Error()) > 2*maxShown) {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func TestHookErrorOmitsPrivateKey(t *testing.T) {
	key := "-----BEGIN PRIVATE KEY-----\n" + strings.Repeat("c2VjcmV0\n", maxShown) + "-----END PRIVATE KEY-----"
	err := RunHook(t.Context(), []string{"sh", "-c", `echo "$KEY"; echo no such file; exit 1`}, time.Minute, "KEY="+key)
	if err == nil || strings.Contains(err.Error(), "c2Vj") || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("got %v, want the cause without the key", err)
	}
}
