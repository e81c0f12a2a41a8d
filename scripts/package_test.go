package scripts

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

// TestVersionSorts makes the history of a release and asks dpkg for the order of the
// versions, which must be that of the commits.
func TestVersionSorts(t *testing.T) {
	testenv.Tool(t, "dpkg")
	dir := t.TempDir()
	text, err := os.ReadFile("package/version")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(dir, "scripts", "package"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "scripts", "package", "version"), text, 0o700); err != nil {
		t.Fatal(err)
	}
	second := 10
	git := func(args ...string) {
		t.Helper()
		second++
		date := "2026-12-18T17:31:" + string([]byte{'0' + byte(second/10), '0' + byte(second%10)}) + "Z"
		c := exec.Command(testenv.Tool(t, "git"), append([]string{"-C", dir, "-c", "user.name=a", "-c", "user.email=a@example.com", "-c", "commit.gpgsign=false"}, args...)...)
		c.Env = append(os.Environ(), "GIT_COMMITTER_DATE="+date, "GIT_AUTHOR_DATE="+date, "GIT_CONFIG_GLOBAL=/dev/null")
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("git %v: %v: %s", args, err, out)
		}
	}
	setSourceVersion := func(version string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Join(dir, "cmd", "internal", "buildversion"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "cmd", "internal", "buildversion", "VERSION"), []byte(version+"\r\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	// The packages of releases up to 0.6.0 have such a version, with their commit's time.
	versions := []string{"0~20991231235959.g2726e29"}
	version := func(want string) {
		t.Helper()
		r := command(t, []string{"VERSION="}, "bash", filepath.Join(dir, "scripts", "package", "version"))
		got := strings.TrimSpace(r.stdout)
		if r.code != 0 || !regexp.MustCompile("^"+want+"$").MatchString(got) {
			t.Errorf("version %q, exit %d %s, not %s", got, r.code, r.stderr, want)
		}
		versions = append(versions, got)
	}
	commit := func() { t.Helper(); git("commit", "--allow-empty", "-m", "a step") }

	git("init", "-q")
	setSourceVersion("1.2.0")
	git("add", ".")
	commit()
	version(`1\.2\.0~dev\.202612181731\d\d\.g[0-9a-f]{7}`)
	commit()
	version(`1\.2\.0~dev\.202612181731\d\d\.g[0-9a-f]{7}`)
	git("tag", "v1.2.0-rc1")
	version(`1\.2\.0~rc1`)
	commit()
	version(`1\.2\.0~rc1\+1\.g[0-9a-f]{7}`)
	commit()
	git("tag", "v1.2.0")
	version(`1\.2\.0`)
	for range 10 { // ten sorts after nine
		commit()
		version(`1\.2\.0\+\d+\.g[0-9a-f]{7}`)
	}
	if err := os.WriteFile(filepath.Join(dir, "scripts", "package", "version"), append(text, '\n'), 0o700); err != nil {
		t.Fatal(err)
	}
	version(`1\.2\.0\+10\.g[0-9a-f]{7}\+dirty`)
	setSourceVersion("1.2.1")
	git("commit", "-am", "the next release")
	version(`1\.2\.1~dev\.202612181731\d\d\.g[0-9a-f]{7}`)
	git("tag", "v1.2.1")
	version(`1\.2\.1`)
	commit()
	git("tag", "v1.3.0")
	mismatch := command(t, []string{"VERSION="}, "bash", filepath.Join(dir, "scripts", "package", "version"))
	if mismatch.code != 1 || !strings.Contains(mismatch.stderr, "tagged v1.3.0, but cmd/internal/buildversion/VERSION contains 1.2.1") {
		t.Errorf("a tag that differs from the source's version: exit %d, %q, %q", mismatch.code, mismatch.stdout, mismatch.stderr)
	}
	for i, v := range versions[1:] {
		if r := command(t, nil, "dpkg", "--compare-versions", versions[i], "lt", v); r.code != 0 {
			t.Errorf("dpkg does not sort %s before %s", versions[i], v)
		}
	}
}

// TestArchivesForEveryPlatform: what is checked to compile is also handed out.
func TestArchivesForEveryPlatform(t *testing.T) {
	platforms := func(file string) []string {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		found := regexp.MustCompile(`\b(linux|darwin|windows)/[a-z]+[0-9]+\b`).FindAllString(string(b), -1)
		slices.Sort(found)
		return slices.Compact(found)
	}
	if checked, packed := platforms("test/cross"), platforms("package/package-archives"); len(checked) < 4 || !slices.Equal(checked, packed) {
		t.Errorf("scripts/test/cross checks %v, scripts/package/package-archives packs %v", checked, packed)
	}
}

// TestModuleNeeds has systemd read every line that the drop-in offers.
func TestModuleNeeds(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("packaging", "hsm.conf"))
	if err != nil {
		t.Fatal(err)
	}
	unit, err := os.ReadFile("chancery.service")
	if err != nil {
		t.Fatal(err)
	}
	offered := regexp.MustCompile(`(?m)^#([A-Z][A-Za-z]+=)`)
	if n := len(offered.FindAll(text, -1)); n < 8 {
		t.Fatalf("the drop-in offers %d lines", n)
	}
	verifyUnit(t, "chancery.service", string(unit)+"\n"+offered.ReplaceAllString(string(text), "$1"))
}
