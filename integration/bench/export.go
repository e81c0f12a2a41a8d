//go:build linux && cgo

package main

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/dev"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

var (
	exportRecords = flag.Int("records", 1_000_000, "audit records on all nodes together, which are measured with -only export")
	dumpBytes     = flag.Int("dump", 1e9, "size of the log's dump in bytes, which is measured with -only verify")
)

const (
	exportNodes = 3
	maxCLIMB    = 150
	exportKey   = "release"
)

// auditExport measures the peak memory of reading every node's journal. The records are written by
// package audit while the nodes are stopped.
func (b *bench) auditExport() (err error) {
	dir := filepath.Join(b.dir, "export")
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	withBinary := *b
	if withBinary.binary, err = b.buildChancery(dir); err != nil {
		return err
	}
	options := dev.Options{Dir: filepath.Join(dir, "cluster"), Nodes: exportNodes, KeyStore: "soft"}
	c, err := withBinary.startBinary(options)
	if err != nil {
		return err
	}
	if err := c.stop(); err != nil {
		return err
	}
	if err := b.fillJournals(c); err != nil {
		return err
	}
	if c, err = withBinary.startBinary(options); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	for _, line := range []string{"audit export", "audit list", "audit list -o json"} {
		if err := withBinary.measureCommand(line, c.adminEnv(), strings.Fields(line), *exportRecords); err != nil {
			return err
		}
	}
	return nil
}

// fillJournals appends to the journals in turn, so that an export has to interleave them.
func (b *bench) fillJournals(c *cluster) (err error) {
	var journals []*audit.Journal
	for _, config := range c.configs {
		j, errOpen := audit.Open(filepath.Join(config.DataDir, "audit"), audit.Options{Node: config.NodeName})
		if errOpen != nil {
			return errOpen
		}
		defer func() { err = errors.Join(err, j.Close()) }()
		journals = append(journals, j)
	}
	template := audit.Record{Kind: audit.SignReleased, Verb: "sign", Key: exportKey, Version: 1, KID: strings.Repeat("k", 43), Allowed: true}
	for batch := 0; batch*2*fillBatch < *exportRecords; batch++ {
		if _, err := journals[batch%len(journals)].AppendBatch(b.ctx, fillRecords(template, fillBatch)); err != nil {
			return err
		}
	}
	return nil
}

// logVerify measures the peak memory of verifying a dump in which all events are about one key.
func (b *bench) logVerify() (err error) {
	dir := filepath.Join(b.dir, "verify")
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	withBinary := *b
	if withBinary.binary, err = b.buildChancery(dir); err != nil {
		return err
	}
	dump := filepath.Join(dir, "log.jsonl")
	root, events, err := writeDump(dump)
	if err != nil {
		return err
	}
	env, args := []string{"HOME=" + dir}, []string{"log", "verify", "--file", dump, "--root", root.String()}
	if err := withBinary.measureCommand("log verify --file", env, args, 1); err != nil {
		return err
	}
	return withBinary.measureCommand("log verify --file --key", env, slices.Concat(args, []string{"--key", exportKey}), int(events))
}

func writeDump(path string) (root tlog.Hash, events int64, err error) {
	f, err := os.Create(path)
	if err != nil {
		return root, 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	var hashes []tlog.Hash
	stored := tlog.HashReaderFunc(func(indexes []int64) (found []tlog.Hash, _ error) {
		for _, i := range indexes {
			found = append(found, hashes[i])
		}
		return found, nil
	})
	w, size := bufio.NewWriter(f), 0
	for ; size < *dumpBytes; events++ {
		digest := fmt.Sprintf("%x", sha256.Sum256(strconv.AppendInt(nil, events, 10)))
		leaf := &state.Leaf{Kind: state.EventSignatureRecorded, At: lifecycle.Instant(time.Now().UnixMilli()), Index: uint64(events) + 1, Actor: "builder",
			RequestID: client.NewRequestID(), Key: exportKey, Version: 1, Count: 1, Digest: digest, Command: digest}
		text := leaf.Encode()
		line, err := json.Marshal(wire.LogEntry{Number: uint64(events), Leaf: string(text), Event: transport.OfflineEvent(1, leaf)})
		if err != nil {
			return root, 0, err
		}
		written, err := w.Write(append(line, '\n'))
		if err != nil {
			return root, 0, err
		}
		size += written
		added, err := tlog.StoredHashes(events, text, stored)
		if err != nil {
			return root, 0, err
		}
		hashes = append(hashes, added...)
	}
	root, err = tlog.TreeHash(events, stored)
	return root, events, errors.Join(err, w.Flush())
}

// measureCommand prints the peak resident memory of a command that must succeed and print at least
// minLines. It uses GNU time, because the kernel would add this program's memory to that of a child.
func (b *bench) measureCommand(name string, env, args []string, minLines int) error {
	report := filepath.Join(filepath.Dir(b.binary), "time")
	cmd := exec.CommandContext(b.ctx, "/usr/bin/time", slices.Concat([]string{"-f", "%M %e %U %S", "-o", report, b.binary}, args)...)
	var stdout outputCounter
	var stderr bytes.Buffer
	cmd.Env, cmd.Stdout, cmd.Stderr = env, &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, stderr.Bytes())
	}
	if stdout.lines < minLines {
		return fmt.Errorf("%s printed %d lines, want at least %d", name, stdout.lines, minLines)
	}
	text, err := os.ReadFile(report)
	if err != nil {
		return err
	}
	var peakKiB, elapsed, user, system float64
	if _, err := fmt.Sscan(string(text), &peakKiB, &elapsed, &user, &system); err != nil {
		return fmt.Errorf("read the output of time: %w", err)
	}
	note := fmt.Sprintf("%d lines, %.0f MB, in %.0f s with %.0f s of CPU time", stdout.lines, float64(stdout.bytes)/1e6, elapsed, user+system)
	b.table.atMost("peak memory of "+name, peakKiB*1024/1e6, maxCLIMB, "MB", note)
	return nil
}

type outputCounter struct{ lines, bytes int }

func (c *outputCounter) Write(p []byte) (int, error) {
	c.lines += bytes.Count(p, []byte("\n"))
	c.bytes += len(p)
	return len(p), nil
}
