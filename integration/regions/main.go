package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

type options struct {
	program string
	runs    int
	only    string
	idle    time.Duration
	keys    int
	loss    float64
	set     string
	keep    bool
}

func main() {
	var o options
	flag.StringVar(&o.program, "chancery", "bin/chancery", "the program to measure, `PATH`")
	flag.IntVar(&o.runs, "runs", 5, "how often each fault is repeated")
	flag.StringVar(&o.only, "only", "", "measurements, comma separated: "+strings.Join(names(), ", ")+"; empty = all but idle")
	flag.DurationVar(&o.idle, "idle", 10*time.Minute, "how long to watch nine idle nodes, with -only idle")
	flag.IntVar(&o.keys, "keys", 1000, "how many keys there are when a node joins")
	flag.Float64Var(&o.loss, "loss", 0, "share of packets lost between regions, 0 to 1")
	flag.StringVar(&o.set, "set", "", "cluster settings, such as lease=5s")
	flag.BoolVar(&o.keep, "keep", false, "leave the nodes' logs and data, to see what took the time")
	showing := flag.Bool("demo", false, "measure nothing: show a revocation while a node is cut off")
	flag.Parse()
	do := run
	if *showing {
		do = demo
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	if err := do(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "regions:", err)
		cancel()
		os.Exit(1)
	}
}

// measurement is a part of the table.
type measurement struct {
	name  string
	nodes string // where they are: a letter is a region, a capital one a voter
	do    func(context.Context, *cluster) error
}

// slowLeaderName selects slowLeader, which starts its own clusters.
const slowLeaderName = "slow-leader"

const (
	three = "ABC"
	nine  = "AaaBbbCcc"
)

var measurements = []measurement{
	{"sign", three, sign}, {"create", three, create}, {"revoke", three, revoke}, {"write", three, write},
	{"silent", three, silent}, {"kill", three, kill}, {"join", three, join}, {"idle", nine, idle},
}

func names() (out []string) {
	for _, m := range measurements {
		out = append(out, m.name)
	}
	return append(out, slowLeaderName)
}

func run(ctx context.Context, o options) error {
	only := strings.FieldsFunc(o.only, func(r rune) bool { return r == ',' })
	for _, name := range only {
		if !slices.Contains(names(), name) {
			return fmt.Errorf("there is no measurement %q: choose of %s", name, strings.Join(names(), ", "))
		}
	}
	fmt.Println("| measured | median | worst | runs | |\n|---|---|---|---|---|")
	if err := runMeasurements(ctx, o, only); err != nil {
		return err
	}
	if len(only) == 0 || slices.Contains(only, slowLeaderName) {
		if err := slowLeader(ctx, o); err != nil {
			return fmt.Errorf("measure %s: %w", slowLeaderName, err)
		}
	}
	return nil
}

// runMeasurements runs the selected measurements. Those with the same nodes share a cluster.
func runMeasurements(ctx context.Context, o options, only []string) error {
	var c *cluster
	defer func() {
		if c != nil {
			c.close()
		}
	}()
	for _, m := range measurements {
		if len(only) == 0 && m.name == "idle" || len(only) > 0 && !slices.Contains(only, m.name) {
			continue
		}
		if c != nil && c.places != m.nodes {
			c.close()
			c = nil
		}
		if c == nil {
			var err error
			if c, err = found(ctx, o, m.nodes); err != nil {
				return fmt.Errorf("found a cluster in three regions: %w", err)
			}
		}
		if err := errors.Join(m.do(ctx, c), ctx.Err()); err != nil {
			return fmt.Errorf("measure %s: %w", m.name, err)
		}
	}
	return nil
}

// series are the times of one thing that is done again and again.
type series []time.Duration

func (s series) median() time.Duration {
	if len(s) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(s))[len(s)/2]
}

// row prints a line of the table. note is text for its last column.
func row(what string, s series, note string) {
	worst := time.Duration(0)
	if len(s) > 0 {
		worst = slices.Max(s)
	}
	fmt.Printf("| %s | %s | %s | %d | %s |\n", what, short(s.median()), short(worst), len(s), note)
}

func short(d time.Duration) string {
	if d == notRecovered {
		return fmt.Sprintf("did not recover in %.0f s", recoveryLimit.Seconds())
	}
	if d < 10*time.Second {
		return fmt.Sprintf("%d ms", d.Milliseconds())
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}

// times measures f n times.
func times(n int, f func() error) (series, error) {
	var out series
	for range n {
		began := time.Now()
		if err := f(); err != nil {
			return out, err
		}
		out = append(out, time.Since(began))
	}
	return out, nil
}
