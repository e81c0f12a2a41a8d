//go:build linux && cgo

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"
)

// An operation is a kind of request that both products serve.
type operation int

const (
	opSign operation = iota
	opJWT
	opCert
	opShortCert
	opUnstoredCert
	opSSH
	opUnstoredSSH
	opOCSP
	opMetadata
	opRevoke
)

// A peerRow is one line of a comparison.
type peerRow struct {
	name    string // for -rows
	title   string
	op      operation
	callers int
	target  float64 // lowest acceptable rate with software keys, relative to the baseline; 0 = none
}

var peerRows = []peerRow{
	{"sign", "sign", opSign, 32, 2.2},
	{"jwt", "JWT", opJWT, 32, 2.2},
	{"sign-1", "sign, one caller", opSign, 1, 1.25},
	{"cert", "stored certificate", opCert, 32, 3},
	{"cert-24h", "24 h certificate, stored by Chancery only", opShortCert, 32, 0},
	{"cert-unstored", "24 h certificate, store = false", opUnstoredCert, 32, 2},
	{"ssh", "SSH certificate, stored by Chancery only", opSSH, 32, 0},
	{"ssh-unstored", "SSH certificate, store = false", opUnstoredSSH, 32, 1.5},
	{"ocsp", "OCSP", opOCSP, 32, 9.7},
	{"metadata", "metadata on a follower", opMetadata, 32, 9.3},
	{"revoke", "revoke", opRevoke, revokers, 9},
}

// idleRow selects the measurement of idle CPU time.
const idleRow = "idle"

// A product is a running cluster in the comparison.
type product struct {
	name      string
	workloads map[operation]*workload
	cpu       func() (time.Duration, error) // of all its processes
	cluster   *cluster                      // nil for Vault
}

// A comparison is one run of Chancery beside Vault.
type comparison struct {
	*bench
	vault   string // path of the program
	softHSM bool
	idleFor time.Duration // of each round; 0 = idle CPU time is not measured

	rows, listenerRows []peerRow
	est                bool // measure estRow
}

// comparePeers is the subcommand "peers".
func comparePeers(args []string) error {
	c, err := parseComparison(args)
	if err != nil {
		return err
	}
	if err := requireLoopbackOnly(); err != nil {
		return err
	}
	if c.dir, err = os.MkdirTemp(c.dir, "chancery-peers-"); err != nil {
		return err
	}
	defer os.RemoveAll(c.dir)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c.ctx = ctx
	debug.SetGCPercent(400) // the callers share the processors with the servers
	return c.run()
}

func parseComparison(args []string) (*comparison, error) {
	names := []string{idleRow, estRow.name}
	for _, r := range slices.Concat(peerRows, listenerRows) {
		names = append(names, r.name)
	}
	c := &comparison{bench: &bench{}}
	flags := flag.NewFlagSet("peers", flag.ExitOnError)
	rows := flags.String("rows", strings.Join(names, ","), "rows to measure")
	flags.StringVar(&c.vault, "vault", "vault", "the vault `program`")
	flags.StringVar(&c.binary, "chancery", "", "the chancery `program`; if empty, the servers run inside copies of this program")
	flags.BoolVar(&c.softHSM, "softhsm", false, "also measure Chancery with SoftHSM")
	flags.StringVar(&c.dir, "dir", "", "`directory` on the disk to measure; the temporary directory if empty")
	flags.IntVar(&c.rounds, "rounds", 3, "rounds of each row")
	flags.DurationVar(&c.each, "each", 2*time.Second, "length of a round")
	flags.StringVar(&c.profile, "profile", "", "write CPU profiles of Chancery's first round into this `directory`; excludes -chancery")
	flags.BoolVar(&c.verbose, "v", false, "print the result of every round")
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	if c.rounds < 1 || c.each <= 0 {
		return nil, errors.New("-rounds and -each must be positive")
	}
	selected := strings.Split(*rows, ",")
	for _, name := range selected {
		if !slices.Contains(names, name) {
			return nil, fmt.Errorf("unknown row %q: choose from %s", name, strings.Join(names, ","))
		}
	}
	omitted := func(r peerRow) bool { return !slices.Contains(selected, r.name) }
	c.rows, c.listenerRows = slices.DeleteFunc(slices.Clone(peerRows), omitted), slices.DeleteFunc(slices.Clone(listenerRows), omitted)
	c.est = !omitted(estRow)
	if slices.Contains(selected, idleRow) {
		c.idleFor = 5 * c.each
	}
	if c.profile == "" {
		return c, nil
	}
	if c.binary != "" {
		return nil, errors.New("-profile needs the servers of this program: add -chancery=''")
	}
	return c, os.MkdirAll(c.profile, 0o755)
}

// requireLoopbackOnly makes sure that Vault and the libraries in it cannot reach any other host.
func requireLoopbackOnly() error {
	interfaces, err := net.Interfaces()
	if err != nil {
		return fmt.Errorf("list the network interfaces: %w", err)
	}
	for _, i := range interfaces {
		if i.Flags&net.FlagUp != 0 && i.Flags&net.FlagLoopback == 0 {
			return fmt.Errorf("network interface %s is up: run make bench-peers, which creates a network namespace with only loopback", i.Name)
		}
	}
	return nil
}

func (c *comparison) run() error {
	in, err := newInputs()
	if err != nil {
		return err
	}
	if len(c.rows) > 0 || c.idleFor > 0 {
		if err := c.compareVault(in); err != nil {
			return err
		}
	}
	if c.est {
		if err := c.compareEST(in); err != nil {
			return err
		}
	}
	if len(c.listenerRows) == 0 {
		return nil
	}
	return c.compareListener(in)
}

func (c *comparison) compareVault(in *inputs) (err error) {
	vault, err := startVault(c.ctx, c.vault, filepath.Join(c.dir, "vault"))
	if err != nil {
		return err
	}
	defer vault.stop()
	baseline, err := vault.product(in)
	if err != nil {
		return fmt.Errorf("configure Vault: %w", err)
	}
	products := []*product{baseline}
	keyStores := [][2]string{{"Chancery", "soft"}}
	if c.softHSM {
		keyStores = append(keyStores, [2]string{"SoftHSM", "pkcs11"})
	}
	for _, k := range keyStores {
		nodes, startErr := c.startCluster(k[0], k[1])
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, nodes.stop()) }()
		p, err := c.chanceryProduct(k[0], nodes, in)
		if err != nil {
			return fmt.Errorf("configure Chancery: %w", err)
		}
		products = append(products, p)
	}

	report := &peerReport{out: os.Stdout, products: products}
	report.header("Chancery beside Vault "+vault.version, c.rounds, c.each)
	var idle [][]float64
	if c.idleFor > 0 { // first, because both products have work left over after the load
		if idle, err = c.measureIdle(products); err != nil {
			return err
		}
	}
	if err := c.measureRows(c.rows, report); err != nil {
		return err
	}
	if idle != nil {
		report.idle(idle)
	}
	report.footer()
	report.printf("The products do not do the same work: see integration/bench/README.md.\n\n")
	return nil
}

func (c *comparison) measureRows(rows []peerRow, report *peerReport) error {
	for _, row := range rows {
		samples, err := c.measureRow(row, report.products)
		if err != nil {
			return fmt.Errorf("measure %s: %w", row.name, err)
		}
		report.row(row, samples)
	}
	return nil
}

// measureRow returns the samples by product and round. The products take turns, and another
// one begins each round. A short round comes first to warm up.
func (c *comparison) measureRow(row peerRow, products []*product) ([][]sample, error) {
	samples := make([][]sample, len(products))
	for round := range c.rounds + 1 {
		for turn := range products {
			i := (round + turn) % len(products)
			p, d := products[i], c.each
			if round == 0 {
				d /= 4
			}
			around := func(run func() error) error { return run() }
			if round == 1 && p.cluster != nil {
				around = func(run func() error) error { return c.profileNodes(p.cluster, p.name+"-"+row.name, run) }
			}
			s, err := p.workloads[row.op].measure(row.callers, d, p.cpu, around)
			if err = errors.Join(err, c.ctx.Err()); err != nil {
				return nil, fmt.Errorf("%s: %w", p.name, err)
			}
			c.say("%-13s round %d %-8s %7.0f/s %6.0f us", row.name, round, p.name, s.rate, s.cpu)
			if round > 0 {
				samples[i] = append(samples[i], s)
			}
		}
	}
	return samples, nil
}

// measureIdle returns milliseconds of CPU time per second, by product and round.
func (c *comparison) measureIdle(products []*product) ([][]float64, error) {
	used := make([][]float64, len(products))
	previous := make([]time.Duration, len(products))
	for round := range c.rounds + 1 { // the first wait lets the setup finish
		start := time.Now()
		select {
		case <-time.After(c.idleFor):
		case <-c.ctx.Done():
			return nil, c.ctx.Err()
		}
		for i, p := range products {
			now, err := p.cpu()
			if err != nil {
				return nil, err
			}
			if round > 0 {
				used[i] = append(used[i], 1000*float64(now-previous[i])/float64(time.Since(start)))
				c.say("%-13s round %d %-8s %7.1f ms/s", idleRow, round, p.name, used[i][round-1])
			}
			previous[i] = now
		}
	}
	return used, nil
}
