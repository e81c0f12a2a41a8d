//go:build linux && cgo

package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/cmd/dev"
	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

var (
	growthDays  = flag.Int("days", 30, "simulated days of -only history")
	dailyIssued = flag.Int("daily", 10_000, "certificates on each simulated day")
)

const (
	baselineDay   = 3
	growthTimeout = 3 * time.Minute
	growthSamples = 5 // restarts and joins; the median counts
)

// agingCluster issues one-day certificates while the wall clock of all processes advances.
type agingCluster struct {
	*pkiCluster
	bench  *bench
	binary string
	clock  *os.File // see scripts/test/clock-overlay
	day    int
	first  string // serial number of the oldest certificate
}

// footprint is what one node costs on one day.
type footprint struct {
	stateMB, snapshotMB, archiveMB float64
	restart, join                  float64 // seconds
}

// historyGrowth compares a cluster on its third day with the same cluster at the end.
func (b *bench) historyGrowth() (err error) {
	a, err := b.startAging()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.clock.Close(), a.stop()) }()
	var early, late footprint
	peakMB := 0.0
	for a.day < *growthDays {
		if err := a.issueDay(); err != nil {
			return fmt.Errorf("day %d: %w", a.day, err)
		}
		if err := a.nextDay(); err != nil {
			return fmt.Errorf("day %d: %w", a.day, err)
		}
		anonymous, err := a.anonymousMB()
		if peakMB = max(peakMB, anonymous); err == nil && a.day == baselineDay {
			early, err = a.measure()
		}
		if err != nil {
			return fmt.Errorf("day %d: %w", a.day, err)
		}
	}
	if late, err = a.measure(); err != nil {
		return err
	}
	if c, err := a.client.Certificate(b.ctx, a.first); err != nil || c.PEM == "" {
		return errors.Join(errors.New("the first certificate cannot be read"), err)
	}
	ratio := func(what string, late, early, bound float64, unit string) {
		b.table.atMost(fmt.Sprintf("%s on day %d / day %d", what, a.day, baselineDay), late/early, bound, "x", fmt.Sprintf("%.2f %s, %.2f %s", late, unit, early, unit))
	}
	ratio("state file", late.stateMB, early.stateMB, 1.1, "MB")
	ratio("snapshot", late.snapshotMB, early.snapshotMB, 1.1, "MB")
	ratio("restart after kill -9, until it signs", late.restart, early.restart, 1.5, "s")
	ratio("join with an empty state, until it is current", late.join, early.join, 1.5, "s")
	b.table.atMost("anonymous memory while issuing and archiving", peakMB, 150, "MB",
		fmt.Sprintf("%d certificates a day; archive: %.0f B for each", *dailyIssued, late.archiveMB*1e6/float64(*dailyIssued*(a.day-2))))
	return nil
}

func (b *bench) startAging() (*agingCluster, error) {
	clock, err := os.OpenFile(os.Getenv("WALL_CLOCK"), os.O_WRONLY, 0)
	if err != nil {
		return nil, fmt.Errorf("the clock cannot be moved, use make bench-growth: %w", err)
	}
	program, err := b.buildChancery(b.dir)
	if err != nil {
		return nil, err
	}
	a := &agingCluster{bench: b, clock: clock, binary: program}
	withBinary := *b
	withBinary.binary = a.binary
	c, err := withBinary.startCluster("history", "soft")
	if err != nil {
		return nil, err
	}
	a.pkiCluster = &pkiCluster{cluster: c}
	if err := a.createIssuer(b, nil); err != nil {
		return nil, errors.Join(err, a.stop())
	}
	return a, nil
}

// await retries until check succeeds, and returns how many seconds that took.
func (a *agingCluster) await(what string, check func() error) (float64, error) {
	for start := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		err := check()
		if err == nil {
			return time.Since(start).Seconds(), nil
		}
		if time.Since(start) > growthTimeout || a.bench.ctx.Err() != nil {
			return 0, fmt.Errorf("wait for %s: %w", what, err)
		}
	}
}

// issueDay issues the certificates of one day, each for a new name and key.
func (a *agingCluster) issueDay() error {
	var next atomic.Int64
	var wg sync.WaitGroup
	errs := make([]error, issueCallers)
	for caller := range errs {
		wg.Go(func() {
			for n := next.Add(1); n <= int64(*dailyIssued) && errs[caller] == nil; n = next.Add(1) {
				errs[caller] = a.issueOne(n)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (a *agingCluster) issueOne(n int64) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{fmt.Sprintf("h%07d.d%03d.example.com", n, a.day)}}, key)
	if err != nil {
		return err
	}
	req := wire.IssueCertificate{Profile: "server", TTL: lifecycle.Day, CSR: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr}))}
	_, err = a.await("a certificate", func() error {
		c, err := a.client.IssueCertificate(a.bench.ctx, issuerName, req)
		if err == nil && a.day == 0 && n == 1 {
			a.first = c.Serial
		}
		return err
	})
	return err
}

// nextDay advances the clock, and waits until the nodes have done what that made due.
func (a *agingCluster) nextDay() error {
	a.day++
	if _, err := a.clock.WriteAt(binary.NativeEndian.AppendUint64(nil, uint64(a.day*24*60*60)), 0); err != nil {
		return err
	}
	now := time.Now()
	if _, err := a.await("archiving and a snapshot", func() error {
		time.Sleep(200 * time.Millisecond)
		for node := range a.configs {
			files, err := filepath.Glob(filepath.Join(a.configs[node].DataDir, archive.DirName, string(lifecycle.CertificateArchive)+"-*"))
			if err != nil || len(files) < a.day-2 {
				return errors.Join(fmt.Errorf("n%d has %d files of certificates", node+1, len(files)), err)
			}
		}
		status, err := a.client.Status(a.bench.ctx)
		if err == nil && status.LastSnapshotAt < wire.AsTime(now) {
			err = errors.New("no snapshot was taken today")
		}
		return err
	}); err != nil {
		return err
	}
	a.bench.say("day %d: state %.1f MB, Raft %.1f MB", a.day, a.sizeMB(1, "state"), a.sizeMB(1, "raft"))
	return nil
}

func (a *agingCluster) sizeMB(node int, dir string) (mb float64) {
	_ = filepath.Walk(filepath.Join(a.configs[node-1].DataDir, dir), func(_ string, info os.FileInfo, err error) error { // skips what disappears
		if err == nil && !info.IsDir() {
			mb += float64(info.Size()) / 1e6
		}
		return nil
	})
	return mb
}

func (a *agingCluster) anonymousMB() (most float64, err error) {
	for node := 1; node <= nodes; node++ {
		pid, err := a.pid(node)
		if err != nil {
			return 0, err
		}
		_, mib, err := residentMiB(pid)
		if err != nil {
			return 0, err
		}
		most = max(most, mib*(1<<20)/1e6)
	}
	return most, nil
}

// measure takes the sizes from n1. It disturbs only n2 and n3, since a join makes a compact file.
func (a *agingCluster) measure() (f footprint, err error) {
	snapshot, err := a.client.Snapshot(a.bench.ctx)
	if err != nil {
		return f, err
	}
	size, err := io.Copy(io.Discard, snapshot)
	if err := errors.Join(err, snapshot.Close()); err != nil {
		return f, err
	}
	f = footprint{stateMB: a.sizeMB(1, "state"), snapshotMB: float64(size) / 1e6, archiveMB: a.sizeMB(1, archive.DirName)}
	leader, err := a.leader(a.bench.ctx)
	if err != nil {
		return f, err
	}
	follower := 3
	if leader == follower {
		follower = 2
	}
	var restarts, joins []float64
	for range growthSamples {
		took, err := a.restart(follower, "?for=sign", nil)
		if err != nil {
			return f, err
		}
		restarts = append(restarts, took)
	}
	for range growthSamples {
		took, err := a.restart(follower, "", a.erase)
		if err != nil {
			return f, err
		}
		joins = append(joins, took)
	}
	f.restart, f.join = median(restarts), median(joins)
	return f, nil
}

// erase leaves a node with its identity and keys only, so that it starts as a new member does.
func (a *agingCluster) erase(node int) error {
	config := filepath.Join(a.dir, "n"+strconv.Itoa(node), "chancery.toml")
	if out, err := exec.CommandContext(a.bench.ctx, a.binary, "node", "rebuild", "--config", config).CombinedOutput(); err != nil {
		return fmt.Errorf("node rebuild: %w: %s", err, out)
	}
	return os.RemoveAll(filepath.Join(a.configs[node-1].DataDir, archive.DirName))
}

// restart kills a node, optionally changes its disk, and times its start until /readyz succeeds.
func (a *agingCluster) restart(node int, query string, change func(node int) error) (float64, error) {
	err := dev.Control(a.dir, "kill", strconv.Itoa(node))
	if err == nil && change != nil {
		err = change(node)
	}
	if err != nil {
		return 0, err
	}
	start := time.Now()
	if err := dev.Control(a.dir, "start", strconv.Itoa(node)); err != nil {
		return 0, err
	}
	_, err = a.await("the node", func() error {
		resp, err := http.Get("http://" + a.configs[node-1].Advertise.Public + "/readyz" + query)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return errors.New(resp.Status)
		}
		return nil
	})
	return time.Since(start).Seconds(), err
}
