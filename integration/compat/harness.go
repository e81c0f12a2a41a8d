package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

//go:embed testdata/overlay.go
var overlay []byte

const (
	harnessDir = "release/cmd/chancery"
	// newVersion lets the overlay check that the nodes run the new binary.
	newVersion = "devel-compat"
)

var (
	// hooks redirects the release's tests to the overlay.
	hooks       = strings.NewReplacer("testscript.Run(", "compatRun(", "func startCluster(", "func releaseStartCluster(")
	runsScripts = regexp.MustCompile(`\b(testscript\.Run|liveStories)\(`)
	failedLine  = regexp.MustCompile(`(?m)^FAIL: testdata/\S+:(\d+): (.*)\n`)
	skippedTest = regexp.MustCompile(`(?m)^ *--- SKIP: `)
)

// A harness is the test binary of the release's cmd/chancery, which is also the release's CLI.
type harness struct {
	workspace
	format  uint64   // the release's newest state format
	tests   []string // the test functions that run scripts
	scripts []string
}

// buildHarness builds the harness and the new binary.
func buildHarness(ctx context.Context, w workspace) (*harness, error) {
	h, dir := &harness{workspace: w}, w.path(harnessDir)
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case strings.HasSuffix(name, ".txtar"):
			h.scripts = append(h.scripts, strings.TrimPrefix(name, "testdata/"))
		case strings.HasSuffix(name, "_test.go"):
			return h.addTestFile(filepath.Join(dir, name))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	constants := fmt.Sprintf("\nconst compatDir, compatVersion = %q, %q\n", w, newVersion)
	if err := os.WriteFile(filepath.Join(dir, "overlay_test.go"), append(overlay, constants...), 0o600); err != nil {
		return nil, err
	}
	if _, err := moduleGo(ctx, dir, "test", "-c", "-vet=off", "-tags=extended,devices", "-o", w.path("harness")); err != nil {
		return nil, err
	}
	if _, err := output(ctx, ".", "go", "build", "-ldflags=-X main.version="+newVersion, "-o", w.path("chancery"), "./cmd/chancery"); err != nil {
		return nil, err
	}
	format, err := output(ctx, dir, w.path("harness"), "print-format")
	if err != nil {
		return nil, err
	}
	h.format, err = strconv.ParseUint(format, 10, 64)
	return h, err
}

// addTestFile records which of a file's tests run scripts, and applies hooks to the file.
func (h *harness) addTestFile(name string) error {
	source, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	for _, decl := range file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if ok && strings.HasPrefix(f.Name.Name, "Test") && runsScripts.Match(source[f.Pos()-file.FileStart:f.End()-file.FileStart]) {
			h.tests = append(h.tests, f.Name.Name)
		}
	}
	return os.WriteFile(name, []byte(hooks.Replace(string(source))), 0o600)
}

// run runs the tests that match pattern, or every script if pattern is empty.
func (h *harness) run(ctx context.Context, p pass, pattern string) (outcome, error) {
	var required []string
	if pattern == "" {
		pattern, required = "^("+strings.Join(h.tests, "|")+")$", h.scripts
	}
	if err := errors.Join(os.WriteFile(h.path("pass"), []byte(p), 0o600), os.WriteFile(h.path("results"), nil, 0o600)); err != nil {
		return outcome{}, err
	}
	out, runErr := output(ctx, h.path(harnessDir), "env", "TMPDIR="+string(h.workspace), h.path("harness"),
		"-test.v", "-test.parallel=3", "-test.timeout=1h", "-test.run="+pattern, "-apply-node-down")
	runErr = errors.Join(runErr, h.stopClusters(context.WithoutCancel(ctx)))
	if runErr == nil && skippedTest.MatchString(out) {
		runErr = errors.New("a test was skipped")
	}
	if runErr != nil {
		runErr = fmt.Errorf("%s%w", out, runErr)
	}
	results, err := os.ReadFile(h.path("results"))
	if err != nil {
		return outcome{}, errors.Join(runErr, err)
	}
	o, err := parseResults(string(results), required)
	return o, errors.Join(runErr, err)
}

// stopClusters stops the detached clusters that an interrupted harness leaves behind.
func (h *harness) stopClusters(ctx context.Context) error {
	dirs, err := filepath.Glob(h.path("Test*/*/dev"))
	for _, dir := range dirs {
		_, stopErr := output(ctx, ".", h.path("chancery"), "dev", "stop", "--dir", dir)
		err = errors.Join(err, stopErr)
	}
	return err
}

// parseResults parses the JSON line that the overlay writes for each script. It fails if no script
// ran, if a required one did not, or if one ended early.
func parseResults(results string, required []string) (outcome, error) {
	o := outcome{scripts: map[string]bool{}, complete: len(required) > 0}
	var errs []error
	for line := range strings.Lines(results) {
		var r struct{ Script, Log string }
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			return o, err
		}
		o.scripts[r.Script] = true
		failures := failedLine.FindAllStringSubmatch(r.Log, -1)
		if len(failures) == 0 && !strings.HasSuffix(r.Log, "PASS\n") {
			errs = append(errs, fmt.Errorf("%s%s did not finish", r.Log, r.Script))
		}
		logs := failedLine.Split(r.Log, -1)
		for i, m := range failures {
			number, err := strconv.Atoi(m[1])
			if err != nil {
				return o, err
			}
			o.differences = append(o.differences, difference{script: r.Script, line: number, message: m[2], log: excerpt(logs[i])})
		}
	}
	if len(o.scripts) == 0 {
		return o, errors.New("no script ran")
	}
	for _, script := range required {
		if !o.scripts[script] {
			errs = append(errs, fmt.Errorf("%s did not run", script))
		}
	}
	return o, errors.Join(errs...)
}

// excerpt returns the last lines of a log, indented.
func excerpt(log string) string {
	lines := strings.Split(strings.TrimSpace(log), "\n")
	return "\t" + strings.Join(lines[max(0, len(lines)-30):], "\n\t") + "\n"
}
