package scripts

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLinkCacheReusesOnlyCurrentBinary(t *testing.T) {
	scripts := enterTree(t, map[string]string{
		"go.mod":    "module m\ngo 1.26\n",
		"m_test.go": "package m\nimport \"testing\"\nfunc TestValue(t *testing.T) { t.Log(\"value=\" + value) }\n",
	})
	cache := filepath.Join(t.TempDir(), "link cache")
	toolexec := fmt.Sprintf("-toolexec=%q %q", filepath.Join(scripts, "test", "link-cache"), cache)

	var previous os.FileInfo
	for _, step := range []struct {
		name, value, ldflags, want string
		wantStored                 bool
	}{
		{name: "first run", value: "a", want: "a", wantStored: true},
		{name: "no change", value: "a", want: "a"},
		{name: "changed source", value: "b", want: "b", wantStored: true},
		{name: "changed flags", value: "b", ldflags: "-X m.value=c", want: "c", wantStored: true},
		{name: "fixed build ID", value: "b", ldflags: "-buildid=value", want: "b"},
	} {
		source := fmt.Appendf(nil, "package m\nvar value = %q\n", step.value)
		if err := os.WriteFile("m.go", source, 0o600); err != nil {
			t.Fatal(err)
		}
		r := command(t, nil, "go", "test", "-v", "-vet=off", "-count=1", toolexec, "-ldflags="+step.ldflags)
		if r.code != 0 || !strings.Contains(r.stdout, "value="+step.want) {
			t.Fatalf("%s: got %+v, want value=%s", step.name, r, step.want)
		}
		current, err := os.Stat(filepath.Join(cache, "m.test"))
		if err != nil {
			t.Fatal(err)
		}
		if stored := !os.SameFile(previous, current); stored != step.wantStored {
			t.Errorf("%s: stored a new binary = %t, want %t", step.name, stored, step.wantStored)
		}
		previous = current
	}
}
