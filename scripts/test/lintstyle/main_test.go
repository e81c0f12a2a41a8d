package main

import (
	"maps"
	"os"
	"strings"
	"testing"
)

// writeFunc writes a file with a function whose body starts on line 2.
func writeFunc(t *testing.T, name, body string) {
	t.Helper()
	if err := os.WriteFile(name, []byte("package p; func f() {\n"+body+"\n}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestRules(t *testing.T) {
	t.Chdir(t.TempDir())
	for body, want := range map[string]map[int]string{
		`if kind = "rsa"; !pkcs8 {}`:     {2: untestedAssignment},
		"if n++; done {}":                {2: untestedAssignment},
		"if n += 2; done {}":             {2: untestedAssignment},
		"if x = y; s.x {}":               {2: untestedAssignment},
		"if s.x = y; s.z {}":             {2: untestedAssignment},
		"if a {} else if x = y; b {}":    {2: untestedAssignment},
		"if x, err = g(); err != nil {}": nil,
		"if s.x[i] = y; ok(s.x[i].z) {}": nil,
		"if n++; n > 3 {}":               nil,
		"if x := g(); ok { use(x) }":     nil,
		"_ = a && b || c":                {2: mixedOperators},
		"g(a || b && c)":                 {2: mixedOperators},
		"_ = a ||\nb && c":               {2: mixedOperators, 3: mixedOperators},
		"_ = (a && b) || (c && d)":       nil,
		"_ = a && (b || c) && d":         nil,
		"_ = a || g(b && c) || d == e":   nil,
		`_ = "a && b || c"`:              nil,
	} {
		writeFunc(t, "a.go", body)
		if got, err := checkFile("a.go"); err != nil || !maps.Equal(got, want) {
			t.Errorf("%s: got %v, %v; want %v", body, got, err, want)
		}
	}
}

func TestOnlyNewLinesAreReported(t *testing.T) {
	t.Chdir(t.TempDir())
	const dense = "_ = a && b || c\n"
	writeFunc(t, "changed.go", strings.Repeat(dense, 8))
	writeFunc(t, "untracked.go", dense)
	const diff = "+++ changed.go\n@@ -3 +3 @@\n@@ -4,0 +5,2 @@ func f() {\n@@ -7 +8,0 @@\n+++ /dev/null\n@@ -1,3 +0,0 @@\n"
	var out strings.Builder
	if err := run(strings.NewReader(diff), []string{"untracked.go"}, &out); err != nil {
		t.Fatal(err)
	}
	got := strings.ReplaceAll(out.String(), ": "+mixedOperators, "")
	if want := "changed.go:3\nchanged.go:5\nchanged.go:6\nuntracked.go:2\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
