package scripts

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// fakeGo returns a directory with a go command of this version, which prints it and GOTOOLCHAIN.
func fakeGo(t *testing.T, version string) string {
	t.Helper()
	dir := t.TempDir()
	text := "#!/bin/sh\n" +
		`if [ "$*" = "env GOVERSION" ]; then echo ` + version + `; else echo "` + version + ` $GOTOOLCHAIN"; fi` + "\n"
	if err := os.WriteFile(filepath.Join(dir, "go"), []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestModuleGoIsFoundBehindNewerOne(t *testing.T) {
	path := "PATH=" + strings.Join([]string{fakeGo(t, "go1.27.3"), fakeGo(t, "go1.26.5"), os.Getenv("PATH")}, ":")
	if r := script(t, []string{path, "GOTOOLCHAIN=go1.27.3"}, "test/with-module-go", "go", "build"); r.stdout != "go1.26.5 local\n" {
		t.Errorf("got %+v", r)
	}
}

func TestPackagesIgnoreInstalledToolchain(t *testing.T) {
	env := []string{"PATH=" + fakeGo(t, "go1.26.5") + ":" + os.Getenv("PATH"), "GOTOOLCHAIN=local", "VERSION=1.0.0", "CGO_ENABLED=0"}
	want := "go1.26.5 " + readText(t, "package/toolchain")
	if r := script(t, env, "package/package-binary", filepath.Join(t.TempDir(), "chancery")); r.stdout != want {
		t.Errorf("got %+v, want %q", r, want)
	}
}
