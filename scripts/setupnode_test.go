package scripts

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestSetupNodeRejectsBadInput covers what needs no root. make package-test covers the rest.
func TestSetupNodeRejectsBadInput(t *testing.T) {
	dirWith := func(files ...string) string {
		dir := t.TempDir()
		for _, name := range files {
			if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return dir
	}
	node := dirWith("chancery.toml", "cluster.secret", "admin.crt")
	for want, args := range map[string][]string{
		"--softhsm":                     nil,
		"admin's private key":           {dirWith("admin.key", "admin.crt")},
		"move it offline":               {dirWith("chancery.toml", "cluster.secret", "admin.crt", "kit.passphrase")},
		"cluster.secret does not exist": {dirWith("chancery.toml")},
		"--host must be":                {"--host", `a"b`, node},
		"--region must be":              {"--region", "a\nb", node},
		"chancery node token":           {"--join-token", filepath.Join(node, "missing"), node},
	} {
		env, sprung := tripwires(t)
		if r := script(t, env, "setup-node", args...); r.code == 0 || !strings.Contains(r.stderr, want) || len(sprung()) > 0 {
			t.Errorf("%q: exit %d, %q, ran %v; want %q", args, r.code, r.stderr, sprung(), want)
		}
	}
}
