package main

import (
	"testing"
	"testing/fstest"
)

func TestChangedTests(t *testing.T) {
	read := func(name, source string) testSources {
		tests, err := readTests(fstest.MapFS{name: {Data: []byte("package p\n" + source)}}, []string{name})
		wantError(t, err, "")
		return tests
	}
	released := read("p/a_test.go", "func TestA() {\nwant(1)\n}\nvar limit = 1")
	for _, c := range []struct{ source, want string }{
		{"var limit = 1\nfunc TestA() {\n// why\n\twant(1)\n}\nfunc TestB() {}", ""},
		{"var limit = 1\nfunc TestA() {\nretire()\nwant(1)\n}", "changed: p.TestA\n\t+ retire()\n"},
		{"var limit = 2", "removed: p.TestA\nchanged: p.limit\n\t- limit = 1\n\t+ limit = 2\n"},
	} {
		if got := changedTests(released, read("p/b_test.go", c.source)); got != c.want {
			t.Errorf("%q: got %q, want %q", c.source, got, c.want)
		}
	}
}
