package testenv

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestOutcomes(t *testing.T) {
	if os.Getenv("TESTENV_CHILD") != "" {
		t.Run("servers", func(t *testing.T) { NeedServers(t) })
		t.Run("tool", func(t *testing.T) { Tool(t, "no-such-program") })
		return
	}
	for _, tc := range []struct{ short, env, servers, tool string }{
		{"true", "CI=", "SKIP", "SKIP"},
		{"true", "CI=true", "SKIP", "FAIL"},
		{"true", "CHANCERY_TEST_SERVERS=1", "PASS", "SKIP"},
		{"false", "CI=", "PASS", "FAIL"},
	} {
		child := exec.Command(os.Args[0], "-test.v", "-test.short="+tc.short)
		child.Env = []string{"TESTENV_CHILD=1", tc.env}
		out, err := child.CombinedOutput()
		for _, want := range []string{tc.servers + ": TestOutcomes/servers", tc.tool + ": TestOutcomes/tool"} {
			if !strings.Contains(string(out), want) {
				t.Errorf("-short=%s %s: got %q, %v; want %q", tc.short, tc.env, out, err, want)
			}
		}
	}
}
