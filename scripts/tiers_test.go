package scripts

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

// enterTree changes to a temporary directory with the given executable files and returns the
// directory of the scripts.
func enterTree(t *testing.T, files map[string]string) (scripts string) {
	t.Helper()
	scripts, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	for name, text := range files {
		if err := os.WriteFile(name, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return scripts
}

func TestDepsInstallsFirstTier(t *testing.T) {
	env, err := exec.LookPath("env")
	if err != nil {
		t.Fatal(err)
	}
	for uid, wantSudo := range map[string]bool{"0": false, "1000": true} {
		t.Run("uid "+uid, func(t *testing.T) {
			const sh = "#!/bin/sh\n"
			scripts := enterTree(t, map[string]string{
				"go": sh, "id": sh + "echo " + uid, "env": sh + env + ` "$@"`,
				"sudo": sh + `printf 'sudo '; "$@"`, "apt-get": sh + `echo fake "$@"`,
			})
			r := command(t, []string{"PATH=.", "CHANCERY_TEST_NO_SOFTHSM="}, "bash", filepath.Join(scripts, "deps"), "--test")
			inOrder(t, r.stdout, "fake update", "fake install", "softhsm2")
			if r.code != 0 || strings.Contains(r.stdout, "sudo fake install") != wantSudo || strings.Contains(r.stdout, "chromium") {
				t.Errorf("%+v", r)
			}
		})
	}
}

func TestDepsListsMissingTools(t *testing.T) {
	scripts := enterTree(t, map[string]string{"sudo": "#!/bin/sh\necho fake", "apt-get": "#!/bin/sh\necho fake"})
	r := command(t, []string{"PATH=.", "CHANCERY_TEST_NO_SOFTHSM="}, "bash", filepath.Join(scripts, "deps"), "--list-missing")
	if r.code != 0 || !strings.Contains(r.stdout, "softhsm2") || strings.Contains(r.stdout, "fake") {
		t.Errorf("%+v", r)
	}
}

func TestReportShowsSlowSkippedAndFailedTests(t *testing.T) {
	testenv.Tool(t, "jq")
	scripts := enterTree(t, map[string]string{
		"go.mod": "module m\ngo 1.26\n",
		"short": `{"Package":"m/p","Test":"Slow","Action":"skip","Elapsed":0}
{"Package":"m/p","Test":"Never","Action":"skip","Elapsed":1}
`,
		"long": `{"Package":"m/p","Test":"Slow","Action":"pass","Elapsed":9}
{"Package":"m/p","Test":"Wrong","Action":"output","Output":"got 1\n"}
{"Package":"m/p","Test":"Wrong","Action":"fail","Elapsed":2}
{"Package":"m/p","Test":"Queued","Action":"pause"}
{"Package":"m/p","Test":"Hung","Action":"output","Output":"timed out\n"}
{"Packa`,
	})
	const want = "+ slowest tests\n9 s\tp Slow\n2 s\tp Wrong\n1 s\tp Never\n0 s\tp Slow\n" +
		"+ skipped: p Never\n+ failed: p Hung\ntimed out\n+ failed: p Wrong\ngot 1\n"
	if r := command(t, nil, filepath.Join(scripts, "test", "test-report"), "short", "long"); r.code != 0 || r.stdout != want {
		t.Errorf("got %+v, want %q", r, want)
	}
}

func TestTagRunsOnlyAddedTests(t *testing.T) {
	const header = "package m\nimport \"testing\"\n"
	scripts := enterTree(t, map[string]string{
		"go.mod":    "module m\ngo 1.26\n",
		"a_test.go": header + "func TestUntagged(t *testing.T) {}\n",
		"b_test.go": "//go:build extended\n\n" + header + "func TestTagged(t *testing.T) { t.Fail() }\n",
	})
	r := command(t, nil, filepath.Join(scripts, "test", "test-tag"), "extended", "-v", "-vet=off")
	if r.code != 1 || !strings.Contains(r.stdout, "FAIL: TestTagged") || strings.Contains(r.stdout, "TestUntagged") {
		t.Errorf("%+v", r)
	}
}

func TestLintWithoutBaseCommit(t *testing.T) {
	lint := filepath.Join(enterTree(t, nil), "test", "lint-go")
	for _, setup := range []string{"true", "git init -q"} {
		r := command(t, nil, "sh", "-c", setup+` && "$0" v2.12.2 c7f3cb1`, lint)
		if r.code != 0 || !strings.Contains(r.stdout, "nothing was linted") {
			t.Errorf("after %q: %+v", setup, r)
		}
	}
}

func TestLintRejectsNewDenseCode(t *testing.T) {
	testenv.Tool(t, "git")
	lint := filepath.Join(enterTree(t, map[string]string{
		"go.mod": "module m\ngo 1.26\n", "old.go": "package m\nvar _ = a && b || c\n", "golangci-lint": "#!/bin/sh\n",
	}), "test", "lint-go")
	const setup = "mkdir -p chancery-lint/fake && mv golangci-lint chancery-lint/fake && git init -q && git add . && " +
		"git -c user.name=a -c user.email=a@example.com -c commit.gpgsign=false commit -qm a"
	finding := regexp.MustCompile(`(?m)^(\w+\.go:\d+): `)
	for _, step := range []struct{ change, want string }{
		{setup, ""},
		{"echo 'var _ = d || e && f' >>old.go", "old.go:3"},
		{"git checkout -q . && echo 'package m; func f() { if x = y; z {} }' >new.go", "new.go:1"},
		{"cp old.go new.go && echo 'package m' >old.go", ""},
	} {
		// XDG_CACHE_HOME selects the fake linter, and must not move go's build cache.
		r := command(t, nil, "bash", "-c", step.change+` && export GOCACHE=$(go env GOCACHE) && XDG_CACHE_HOME=$PWD "$0" fake HEAD`, lint)
		if joinMatches(finding, r.stdout) != step.want || (r.code == 0) != (step.want == "") {
			t.Errorf("after %q: got %+v, want %q", step.change, r, step.want)
		}
	}
}

func TestLintIgnoresMovedLines(t *testing.T) {
	const (
		moved  = "a.go:1:2: unchecked (errcheck)\n"
		copied = "a.go:2:2: unchecked (errcheck)\n"
		added  = "a.go:3:2: unchecked (errcheck)\n"
		broken = "a.go:1:2: undefined: cmdutil (typecheck)\n"
	)
	for name, c := range map[string]struct{ findings, want string }{
		"moved": {moved, ""}, "copied": {moved + copied, copied}, "added": {added, added}, "broken": {broken, broken},
	} {
		t.Run(name, func(t *testing.T) {
			scripts := enterTree(t, map[string]string{
				"a.go":     "\tcmdutil.Flush(s, w)\n\tcmdutil.Flush(s, w)\n\tf.Sync()\n",
				"packages": "package cmdutil\n", "diff": "-\ts.flush(w)\n", "findings": c.findings,
			})
			r := command(t, nil, "awk", "-f", filepath.Join(scripts, "test", "lint-moved.awk"),
				"part=packages", "packages", "part=diff", "diff", "part=findings", "findings")
			if r.stdout != c.want || (r.code == 0) != (c.want == "") {
				t.Errorf("got %+v, want %q", r, c.want)
			}
		})
	}
}
