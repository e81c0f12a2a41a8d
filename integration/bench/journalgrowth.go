//go:build linux && cgo

package main

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/dev"
	"github.com/chancery-project/chancery/transport/wire"
)

var journalSignatures = flag.Int("signatures", 10_000_000, "signatures in the audit journal, which is measured with -only journal")

const (
	rareEvery       = 20_000  // signatures of the busy key for each one of the rare key
	unsealedBacklog = 500_000 // signatures that the node seals itself while its memory is sampled
	fillBatch       = 200     // signatures
	fillCallers     = 20
	journalTimeout  = 20 * time.Minute
)

// journalNode is a one-node cluster that runs the real binary.
type journalNode struct {
	*cluster
	bench *bench
}

// journalGrowth measures the size of the sealed journal, and reports on a rarely used key. The
// other signatures are copies of a real one with new random fields, written by package audit
// while the node is stopped.
func (b *bench) journalGrowth() (err error) {
	dir := filepath.Join(b.dir, "journal")
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	withBinary := *b
	if withBinary.binary, err = b.buildChancery(dir); err != nil {
		return err
	}
	n, err := withBinary.startJournalNode()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.stop()) }()
	busy, rare, err := n.populate(*journalSignatures)
	if err != nil {
		return err
	}
	stopSampling := n.sampleMemory()
	err = n.awaitIdle(busy)
	if err == nil {
		err = n.measure(busy, rare)
	}
	peak, sampleErr := stopSampling()
	if err := errors.Join(err, sampleErr); err != nil {
		return err
	}
	b.table.atMost("anonymous memory while sealing and reporting", peak, 150, "MB", "peak")
	return nil
}

func (b *bench) journalDir() string { return filepath.Join(b.dir, "journal", "cluster") }

func (b *bench) startJournalNode() (*journalNode, error) {
	c, err := b.startBinary(dev.Options{Dir: b.journalDir(), Nodes: 1, KeyStore: "soft"})
	if err != nil {
		return nil, err
	}
	return &journalNode{cluster: c, bench: b}, nil
}

// populate creates a busy and a rare key, fills the journal and restarts the node. It returns how
// many signatures each key has.
func (n *journalNode) populate(count int) (busy, rare uint64, err error) {
	for _, key := range []string{"busy", "rare"} {
		if _, err := n.run("key", "create", key, "--purpose", "artifact", "--owner", "bench", "--reason", "measure"); err != nil {
			return 0, 0, err
		}
		if err := n.sign(key); err != nil {
			return 0, 0, err
		}
	}
	if busy, rare, err = n.fill(count); err != nil {
		return 0, 0, err
	}
	return busy, rare, dev.Control(n.dir, "start", "1")
}

func (n *journalNode) auditDir() string { return filepath.Join(n.configs[0].DataDir, "audit") }

// adminEnv returns the environment in which the command line acts as the admin.
func (c *cluster) adminEnv() []string {
	return []string{"HOME=" + c.dir, "CHANCERY_ADDRS=" + c.configs[0].Advertise.API, "CHANCERY_CA=" + filepath.Join(c.dir, "ca.pem"),
		"CHANCERY_CERT=" + filepath.Join(c.dir, "admin", "admin.crt"), "CHANCERY_CERT_KEY=" + filepath.Join(c.dir, "admin", "admin.key")}
}

// run runs the command line as the admin, and returns its JSON output.
func (n *journalNode) run(args ...string) ([]byte, error) {
	cmd := exec.CommandContext(n.bench.ctx, n.bench.binary, append(args, "-o", "json")...)
	cmd.Env = n.adminEnv()
	out, err := cmd.Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("chancery %v: %w: %s%s", args, err, failed.Stderr, out)
	}
	return out, err
}

func (n *journalNode) sign(key string) error {
	_, err := n.run("sign", key, "--in", filepath.Join(n.dir, "ca.pem"), "--out", filepath.Join(n.dir, rand.Text()+".sig"))
	return err
}

// fill stops the node and appends signatures. It returns how many each key then has.
func (n *journalNode) fill(count int) (busy, rare uint64, err error) {
	templates := map[string]audit.Record{}
	if _, err := n.run("audit", "list", "--limit", "1"); err != nil { // syncs the outcomes
		return 0, 0, err
	}
	if err := dev.Control(n.dir, "kill", "1"); err != nil {
		return 0, 0, err
	}
	j, err := audit.Open(n.auditDir(), audit.Options{Node: n.configs[0].NodeName})
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, j.Close()) }()
	released := map[string]uint64{}
	for e, err := range j.Query(audit.Filter{}) {
		if err != nil {
			return 0, 0, err
		}
		if e.Kind == audit.SignReleased {
			templates[e.Key] = e.Record
			released[e.Key]++
		}
	}
	sealNow := audit.SealOptions{Now: func() (time.Time, error) { return time.Now(), nil }}
	for done := 0; done < count; done += fillBatch {
		records := fillRecords(templates["busy"], min(fillBatch, count-done))
		released["busy"] += uint64(len(records) / 2)
		if done%rareEvery == 0 {
			records = append(records, fillRecords(templates["rare"], 1)...)
			released["rare"]++
		}
		if _, err := j.AppendBatch(n.bench.ctx, records); err != nil {
			return 0, 0, err
		}
		if done%rareEvery == 0 && done <= count-unsealedBacklog {
			if err := j.Seal(n.bench.ctx, sealNow); err != nil {
				return 0, 0, err
			}
		}
	}
	return released["busy"], released["rare"], nil
}

// fillRecords returns the records of concurrent signatures: all intents, then the outcomes in
// random order.
func fillRecords(template audit.Record, count int) []audit.Record {
	records := make([]audit.Record, 2*count)
	var digest [32]byte
	for i, outcome := range mathrand.Perm(count) {
		r, caller := template, mathrand.IntN(fillCallers)
		_, _ = rand.Read(digest[:]) // never fails
		r.RequestID, r.Digest = client.NewRequestID(), hex.EncodeToString(digest[:])
		r.Principal, r.Remote = "builder-"+strconv.Itoa(caller), fmt.Sprintf("10.0.3.%d:%d", caller, 40000+mathrand.IntN(8))
		r.At = time.Now().Add(time.Duration(i-2*count) * time.Millisecond) // as at 1,000 signatures a second
		records[i], records[count+outcome] = r, r
		records[i].Kind = audit.SignIntent
		records[count+outcome].At = r.At.Add(time.Duration(count) * time.Millisecond)
	}
	return records
}

// sampleMemory samples the node's anonymous memory until stop is called.
func (n *journalNode) sampleMemory() (stop func() (peakMB float64, err error)) {
	stopping, stopped := make(chan struct{}), make(chan error, 1)
	var peak float64
	go func() {
		for {
			pid, err := n.pid(1)
			var anonymous float64
			if err == nil {
				_, anonymous, err = residentMiB(pid)
			}
			peak = max(peak, anonymous*(1<<20)/1e6)
			select {
			case <-stopping:
				stopped <- err
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()
	return func() (float64, error) {
		close(stopping)
		err := <-stopped
		return peak, err
	}
}

// awaitIdle waits until the node has sealed the backlog and counted the added signatures.
func (n *journalNode) awaitIdle(busy uint64) error {
	deadline := time.Now().Add(journalTimeout)
	for {
		plain, err := filepath.Glob(filepath.Join(n.auditDir(), "*.jsonl"))
		if err == nil && len(plain) == 1 {
			var r wire.SignatureReport
			if _, err = n.timed(&r, "report", "signatures", "busy", "--limit", "1", "--require-complete=false"); err == nil && r.Nodes[0].Tallied >= busy {
				return nil
			}
		}
		if n.bench.ctx.Err() != nil || time.Now().After(deadline) {
			return errors.Join(errors.New("the node has not sealed and counted its journal"), err)
		}
		time.Sleep(2 * time.Second)
	}
}

func (n *journalNode) timed(result any, args ...string) (seconds float64, err error) {
	began := time.Now()
	out, err := n.run(args...)
	if err != nil {
		return 0, err
	}
	return time.Since(began).Seconds(), json.Unmarshal(out, result)
}

func (n *journalNode) measure(busy, rare uint64) error {
	perSignature, err := n.sealedBytesPerSignature()
	if err != nil {
		return err
	}
	n.bench.table.atMost("sealed journal per signature", perSignature, 200, "B", "")
	if err := n.sign("rare"); err != nil {
		return err
	}
	rare++
	report := []string{"report", "signatures"}
	for _, c := range []struct {
		name     string
		args     []string
		min, max uint64 // signatures that it must find
	}{
		{"complete report on a rarely used key, --since 1m", slices.Concat(report, []string{"rare", "--since", "1m"}), 1, rare},
		{"complete report on a rarely used key, all time", slices.Concat(report, []string{"rare"}), rare, rare},
		{"audit list of a rarely used key", []string{"audit", "list", "--key", "rare"}, rare, rare},
		{"complete report on the busy key, first page", slices.Concat(report, []string{"busy", "--limit", "100"}), busy, busy},
	} {
		var times []float64
		for range 3 {
			var result struct {
				Released uint64
				Items    []struct{ Kind audit.Kind }
			}
			seconds, err := n.timed(&result, c.args...)
			if err != nil {
				return err
			}
			for _, item := range result.Items { // only audit list has kinds
				if item.Kind == audit.SignReleased {
					result.Released++
				}
			}
			if result.Released < c.min || result.Released > c.max {
				return fmt.Errorf("%s: found %d signatures, want %d to %d", c.name, result.Released, c.min, c.max)
			}
			times = append(times, seconds)
		}
		n.bench.table.atMost(c.name, median(times), 2, "s", fmt.Sprintf("%d signatures by the busy key, %d by the rare one", busy, rare))
	}
	return nil
}

func (n *journalNode) sealedBytesPerSignature() (float64, error) {
	sealed, err := filepath.Glob(filepath.Join(n.auditDir(), "*.zst"))
	if err != nil || len(sealed) == 0 {
		return 0, errors.Join(errors.New("no segment was sealed: raise -signatures"), err)
	}
	var size int64
	for _, path := range sealed {
		info, err := os.Stat(path)
		if err != nil {
			return 0, err
		}
		size += info.Size()
	}
	names, err := audit.SegmentNames(n.auditDir())
	if err != nil {
		return 0, err
	}
	var firstUnsealed uint64
	if _, err := fmt.Sscanf(names[len(sealed)], "audit-%d.jsonl", &firstUnsealed); err != nil {
		return 0, err
	}
	return 2 * float64(size) / float64(firstUnsealed-1), nil // a signature has two records
}
