//go:build linux && cgo

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"
)

// profileLength is the length of the additional round in which the nodes are profiled.
const profileLength = 5 * time.Second

// A releaseComparison is one run of the checkout beside a release.
type releaseComparison struct {
	*bench
	release, checkout *build

	rows       []string
	signatures int // in the journal of the row audit-list
	keys       int // of the row join

	verdicts map[verdict][]string // names of the rows
}

// A build is one of the two programs, with its own directory.
type build struct {
	bench
	name string
}

// A round is one measurement of one build.
type round struct {
	length  time.Duration
	profile string // prefix of the CPU profiles' names; "" = no profiles
}

// A roundFunc returns a build's value in a round.
type roundFunc func(round) (float64, error)

// underLoad runs the measured part of a round, and profiles c meanwhile if the round requires it.
func (b *build) underLoad(c *cluster, r round, run func() error) error {
	if r.profile != "" {
		return b.profileNodes(c, r.profile, run)
	}
	before, err := c.cpu()
	if err != nil {
		return err
	}
	if err := run(); err != nil {
		return err
	}
	after, err := c.cpu()
	b.say("%s: the nodes used %d ms of CPU time", b.name, (after - before).Milliseconds())
	return err
}

// compareRelease is the subcommand "release".
func compareRelease(args []string) error {
	r, err := parseReleaseComparison(args)
	if err != nil {
		return err
	}
	if r.dir, err = os.MkdirTemp(r.dir, "chancery-release-"); err != nil {
		return err
	}
	defer os.RemoveAll(r.dir)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	r.ctx = ctx
	for _, b := range r.builds() {
		o := r.options
		o.binary = b.binary
		o.each = profileLength // a build uses it only for profiles
		b.bench = bench{options: o, ctx: ctx, dir: filepath.Join(r.dir, b.name)}
		if err := os.Mkdir(b.dir, 0o700); err != nil {
			return err
		}
	}
	debug.SetGCPercent(400) // the callers share the processors with the servers
	return r.run()
}

func parseReleaseComparison(args []string) (*releaseComparison, error) {
	r := &releaseComparison{bench: &bench{}, release: &build{name: "release"}, checkout: &build{name: "checkout"}, verdicts: map[verdict][]string{}}
	var names []string
	for _, g := range r.groups() {
		names = append(names, g.rows...)
	}
	flags := flag.NewFlagSet("release", flag.ExitOnError)
	rows := flags.String("rows", strings.Join(names, ","), "rows to measure")
	flags.StringVar(&r.release.binary, "release", "", "the release's chancery `program`")
	flags.StringVar(&r.checkout.binary, "checkout", "bin/chancery", "the checkout's chancery `program`")
	flags.StringVar(&r.dir, "dir", "", "`directory` on the disk to measure; the temporary directory if empty")
	flags.IntVar(&r.rounds, "rounds", 12, "rounds of each row")
	flags.DurationVar(&r.each, "each", 300*time.Millisecond, "length of a round; hsm-cert takes 4 times as long, and idle 10 times")
	flags.IntVar(&r.signatures, "signatures", 1_000_000, "signatures in the journal of audit-list")
	flags.IntVar(&r.keys, "keys", 500, "key pairs that the new node creates in join")
	flags.StringVar(&r.profile, "profile", "", "write CPU profiles of an additional round of each row into this `directory`")
	flags.BoolVar(&r.verbose, "v", false, "print the result of every round")
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	switch {
	case flags.NArg() > 0:
		return nil, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case r.release.binary == "" || r.checkout.binary == "":
		return nil, errors.New("specify -release and -checkout, or run make bench-release, which builds both")
	case r.rounds < minRounds:
		return nil, fmt.Errorf("-rounds must be at least %d to estimate the spread", minRounds)
	case r.each <= 0 || r.signatures <= 0 || r.keys <= 0:
		return nil, errors.New("-each, -signatures and -keys must be positive")
	}
	r.rows = strings.Split(*rows, ",")
	for _, name := range r.rows {
		if !slices.Contains(names, name) {
			return nil, fmt.Errorf("unknown row %q: choose from %s", name, strings.Join(names, ","))
		}
	}
	if r.profile == "" {
		return r, nil
	}
	return r, os.MkdirAll(r.profile, 0o750)
}

func (r *releaseComparison) builds() []*build { return []*build{r.release, r.checkout} }

func (r *releaseComparison) selected(row string) bool { return slices.Contains(r.rows, row) }

func (r *releaseComparison) run() error {
	fmt.Printf("%s beside the release %s, on %d processors.\n", r.checkout.binary, r.release.binary, runtime.NumCPU())
	fmt.Printf("Values are medians of %d alternating rounds. Ratios are taken within a round; above 1, the checkout is better.\n", r.rounds)
	fmt.Printf("The spread covers the ratio's 95%% confidence interval.\n\n")
	fmt.Printf("%-14s %10s %10s %-4s %6s %7s\n", "row", "release", "checkout", "", "ratio", "spread")
	for _, g := range r.groups() {
		if !slices.ContainsFunc(g.rows, r.selected) {
			continue
		}
		if err := g.compare(); err != nil {
			return err
		}
	}
	if rows := r.verdicts[verdictInconclusive]; len(rows) > 0 {
		fmt.Printf("\nNoise may hide a ratio of %.2f. Repeat on a quiet machine with -rows %s -rounds %d\n", clearRegression, strings.Join(rows, ","), 4*r.rounds)
	}
	if rows := r.verdicts[verdictSlower]; len(rows) > 0 {
		return fmt.Errorf("the checkout is below %.2f of the release by more than the spread: find the cause with -rows %s -profile DIR", lowestRatio, strings.Join(rows, ","))
	}
	return nil
}

// compare measures and prints one row. pair has the release and then the checkout. They take
// turns to go first, and a first round warms up.
func (r *releaseComparison) compare(row string, u unit, length time.Duration, pair []roundFunc) error {
	values := make([][]float64, len(pair))
	for n := range r.rounds + 1 {
		for turn := range pair {
			i := (n + turn) % len(pair)
			value, err := pair[i](round{length: length})
			if err = errors.Join(err, r.ctx.Err()); err != nil {
				return fmt.Errorf("measure %s of the %s: %w", row, r.builds()[i].name, err)
			}
			r.say("%-13s round %2d %-8s %9.1f %s", row, n, r.builds()[i].name, value, u.symbol)
			if n > 0 {
				values[i] = append(values[i], value)
			}
		}
	}
	r.report(row, u, values[0], values[1])
	return r.saveProfiles(row, pair)
}

func (r *releaseComparison) report(row string, u unit, release, checkout []float64) {
	e := u.compare(release, checkout)
	v := e.verdict()
	r.verdicts[v] = append(r.verdicts[v], row)
	fmt.Printf("%-14s %10.1f %10.1f %-4s %6.3f  ±%.3f  %s\n", row, median(release), median(checkout), u.symbol, e.ratio, e.spread, v)
}

// saveProfiles runs a round that does not count, because profiling slows the nodes down.
func (r *releaseComparison) saveProfiles(row string, pair []roundFunc) error {
	if r.profile == "" {
		return nil
	}
	for i, b := range r.builds() {
		_, err := pair[i](round{length: profileLength, profile: row + "-" + b.name})
		if err != nil {
			return fmt.Errorf("profile %s of the %s: %w", row, b.name, err)
		}
	}
	return nil
}
