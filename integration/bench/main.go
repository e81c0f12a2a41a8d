//go:build linux && cgo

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

	"github.com/chancery-project/chancery/authority/cpu"
	"github.com/chancery-project/chancery/cmd/daemon"
)

// options of a run.
type options struct {
	rounds       int
	each         time.Duration
	kills        int
	entries      int
	certificates int
	revoked      int
	verifiers    int
	clients      int
	routes       string
	poll         time.Duration
	floodTime    time.Duration
	profile      string // directory for CPU profiles of the servers, "" = none
	verbose      bool
	binary       string // that the nodes run, "" = this program
}

// roles are what a child process of this program can be.
var roles = map[string]func([]string) error{
	"server": serveNode, "bare-sign": bareSign, "raw-sign": rawSign, "bare-raft": bareRaft,
	"pki-state": pkiStateChild, "backup": backupChild,
	"busy-loop": busyLoop, "lone-caller": loneCaller, "followers": runFollowers, "flood": runFlood,
	"peers":    comparePeers,
	"release":  compareRelease,
	"keystore": func([]string) error { return daemon.ServeKeyStore() }, // a node's, of this same program
}

func main() {
	if len(os.Args) > 1 {
		if role, ok := roles[os.Args[1]]; ok {
			if !slices.Contains([]string{"peers", "release", "followers", "flood"}, os.Args[1]) { // servers and their baselines run like chancery server
				cpu.AddSpareProcs()
			}
			exit(role(os.Args[2:]))
		}
	}
	exit(run())
}

func exit(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

func run() error {
	var o options
	only := flag.String("only", "gate,driver,sign,sign-shared,apart,write,strict,fence,fail,issue,issue-shared,acme,pkistate,backup,signed,mldsa,devices,reject,fleet", "which groups to measure; fleet is fleet-verifiers,fleet-crl,fleet-routes; fleet-replace, export and verify run only if named")
	dir := flag.String("dir", "", "where the nodes live: the disk to measure; a temporary directory if empty")
	flag.IntVar(&o.rounds, "rounds", 9, "rounds of each measurement")
	flag.DurationVar(&o.each, "each", 500*time.Millisecond, "length of a round")
	flag.IntVar(&o.kills, "kills", 7, "leaders to kill")
	flag.IntVar(&o.entries, "entries", 100_000, "log entries of the node that restarts")
	flag.IntVar(&o.certificates, "certificates", 1_000_000, "certificates in the state of one node")
	flag.IntVar(&o.revoked, "revoked", 100_000, "entries of the fleet's CRL")
	flag.IntVar(&o.verifiers, "verifiers", 10_000, "verifiers of the fleet")
	flag.DurationVar(&o.poll, "poll", 5*time.Minute, "time between a waiting verifier's polls; with the SDK's default of 10s, the verifiers need processors of their own")
	flag.IntVar(&o.clients, "clients", 3000, "clients that load each anonymous route")
	flag.StringVar(&o.routes, "routes", "", "which anonymous routes to load, as named in the table; all if empty")
	flag.DurationVar(&o.floodTime, "flood", 6*time.Second, "how long to load each anonymous route; twice as long for CRLs")
	flag.StringVar(&o.profile, "profile", "", "write CPU profiles of the servers into this directory")
	flag.BoolVar(&o.verbose, "v", false, "say what every round gave")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if *dir == "" {
		temp, err := os.MkdirTemp("", "chancery-bench-")
		if err != nil {
			return fmt.Errorf("make a directory: %w", err)
		}
		defer os.RemoveAll(temp)
		*dir = temp
	}
	if o.profile != "" {
		if err := os.MkdirAll(o.profile, 0o755); err != nil {
			return fmt.Errorf("make a directory: %w", err)
		}
	}
	t := &table{}
	t.header()
	b := &bench{options: o, ctx: ctx, dir: *dir, table: t}
	groups := strings.Split(*only, ",")
	if slices.Contains(groups, "fleet") {
		groups = append(groups, "fleet-verifiers", "fleet-crl", "fleet-routes")
	}
	for _, g := range []struct {
		name string
		run  func() error
	}{{"gate", b.gate}, {"driver", b.driver}, {"sign", b.sign}, {"sign-shared", b.signShared}, {"apart", b.apart}, {"write", b.write}, {"strict", b.strict}, {"fence", b.fence}, {"fail", b.fail}, {"issue", b.issue}, {"issue-shared", b.issueShared}, {"acme", b.acme}, {"pkistate", b.pkiState}, {"backup", b.backups}, {"signed", b.signedChanges}, {"mldsa", b.signMLDSA}, {"devices", b.devices}, {"journal", b.journalGrowth}, {"history", b.historyGrowth},
		{"export", b.auditExport}, {"verify", b.logVerify},
		{"reject", b.onFleet("reject", (*fleet).rejections)},
		{"fleet-verifiers", b.onFleet("verifiers", func(f *fleet) error { return f.followKey(f.revokeFollowedKey) })},
		{"fleet-replace", b.onFleet("replace", func(f *fleet) error { return f.followKey(f.replaceFollowedKey) })},
		{"fleet-crl", b.onFleet("crl", (*fleet).fetchCRLs)}, {"fleet-routes", b.onFleet("routes", (*fleet).floodRoutes)}} {
		if slices.Contains(groups, g.name) {
			if err := g.run(); err != nil {
				return fmt.Errorf("measure %s: %w", g.name, err)
			}
		}
	}
	return b.end()
}

// bench is one run.
type bench struct {
	options
	ctx     context.Context
	dir     string
	table   *table
	cluster *cluster // one of the two runs at a time, because idle nodes take processor time too
	pki     *pkiCluster
}

func (b *bench) end() (err error) {
	if b.cluster != nil {
		err = b.cluster.stop()
		b.cluster = nil
	}
	if b.pki != nil {
		err = errors.Join(err, b.pki.stop())
		b.pki = nil
	}
	return err
}

func (b *bench) say(format string, args ...any) {
	if b.verbose {
		fmt.Fprintf(os.Stderr, format+"\n", args...)
	}
}
