// Command compat tests the checkout against a release. scripts/test/compat starts it. Its passes are:
//
//	api       apidiff over the importable packages
//	new       the release's CLI test scripts, with the new binary as CLI and nodes
//	unraised  those scripts with the release's CLI, and new nodes at the release's state format
//	raised    the same after the format is raised
//
// The scripts run unchanged in the release's own test harness, extended by testdata/overlay.go.
// Every difference must be listed in differences.toml, and every listed difference must occur.
//
// The pass unraised covers the clusters that the harness starts. A script that bootstraps its own
// cluster gets the new format.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
)

const module = "github.com/chancery-project/chancery"

type pass string

const (
	passAPI      pass = "api"
	passNew      pass = "new"
	passUnraised pass = "unraised"
	passRaised   pass = "raised"
)

var allPasses = []pass{passAPI, passNew, passUnraised, passRaised}

func (p *pass) UnmarshalText(text []byte) error {
	if *p = pass(text); !slices.Contains(allPasses, *p) {
		return fmt.Errorf("unknown pass %q: the passes are %v", text, allPasses)
	}
	return nil
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("compat: ")
	passes := allPasses
	flag.Func("passes", "run only this `list` of api,new,unraised,raised", func(list string) error {
		passes = nil
		for name := range strings.SplitSeq(list, ",") {
			var p pass
			if err := p.UnmarshalText([]byte(name)); err != nil {
				return err
			}
			passes = append(passes, p)
		}
		return nil
	})
	pattern := flag.String("run", "", "run only the release's tests that match this `pattern`, as in go test")
	flag.Parse()
	if flag.NArg() != 1 {
		log.Fatal("usage: scripts/test/compat COMMIT [-passes LIST] [-run PATTERN]")
	}
	if err := run(flag.Arg(0), passes, *pattern); err != nil {
		log.Fatal(err)
	}
}

func run(commit string, passes []pass, pattern string) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	listed, err := parseEntries(differencesTOML)
	if err != nil {
		return fmt.Errorf("%s: %w", differencesFile, err)
	}
	dir, err := os.MkdirTemp("", "compat")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	w := workspace(dir)
	if err := w.extract(ctx, commit); err != nil {
		return err
	}
	var h *harness
	if slices.ContainsFunc(passes, func(p pass) bool { return p != passAPI }) {
		if h, err = buildHarness(ctx, w); err != nil {
			return err
		}
		if h.format == command.MaxFormat && slices.Contains(passes, passUnraised) {
			log.Printf("%s and this checkout both have state format %d, so the pass raised also stands for unraised", commit, h.format)
			passes = slices.Clone(passes)
			passes[slices.Index(passes, passUnraised)] = passRaised
		}
	}
	var failed []pass
	for _, p := range allPasses {
		if !slices.Contains(passes, p) {
			continue
		}
		start := time.Now()
		var o outcome
		if p == passAPI {
			o, err = compareAPI(ctx, w)
		} else {
			o, err = h.run(ctx, p, pattern)
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		verdict := "ok"
		if err := errors.Join(err, o.check(p, listed)); err != nil {
			fmt.Println(err)
			verdict, failed = "FAIL", append(failed, p)
		}
		if p != passAPI {
			verdict += fmt.Sprintf(", %d scripts", len(o.scripts))
		}
		log.Printf("%s: %s, %d differences, %s", p, verdict, len(o.differences), time.Since(start).Round(time.Second))
	}
	if len(failed) > 0 {
		return fmt.Errorf("passes %v failed; %s says which differences may be listed", failed, differencesFile)
	}
	return nil
}

// A workspace is a temporary directory. Its subdirectory "release" contains the release's source.
type workspace string

func (w workspace) path(name string) string { return filepath.Join(string(w), name) }

func (w workspace) extract(ctx context.Context, commit string) error {
	if _, err := output(ctx, ".", "git", "archive", "--prefix=release/", "-o", w.path("release.tar"), commit+"^{commit}"); err != nil {
		return fmt.Errorf("read release %s (a shallow clone needs git fetch --unshallow): %w", commit, err)
	}
	_, err := output(ctx, string(w), "tar", "-xf", "release.tar")
	return err
}

// moduleGo runs the go command that the release was built with, whichever toolchain builds this checkout.
func moduleGo(ctx context.Context, dir string, args ...string) (string, error) {
	wrapper, err := filepath.Abs("scripts/test/with-module-go")
	if err != nil {
		return "", err
	}
	return output(ctx, dir, wrapper, append([]string{"go"}, args...)...)
}

// output runs a program in dir and returns its standard output, even if it fails.
func output(ctx context.Context, dir, program string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return string(out), err
}
