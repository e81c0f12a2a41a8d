//go:build linux && cgo

package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// reportCounts are requests of verifiers since the nodes started.
type reportCounts struct {
	processed  float64 // reports that the leader has admitted, whatever their result
	refused    float64 // reports that a busy node has not admitted
	challenges float64
}

// confirmationCounter is a log handler that counts the different trust sets that one Follower confirms.
type confirmationCounter struct {
	lastDigest string
	trustSets  atomic.Int64
}

func (c *confirmationCounter) Enabled(context.Context, slog.Level) bool { return true }
func (c *confirmationCounter) WithAttrs([]slog.Attr) slog.Handler       { return c }
func (c *confirmationCounter) WithGroup(string) slog.Handler            { return c }

func (c *confirmationCounter) Handle(_ context.Context, r slog.Record) error {
	if r.Message != "confirmed" {
		return nil
	}
	for attr := range r.Attrs {
		if attr.Key == "digest" && attr.Value.String() != c.lastDigest {
			c.lastDigest = attr.Value.String()
			c.trustSets.Add(1)
		}
	}
	return nil
}

// repeatedReports adds a row with the reports that the leader has processed beyond the distinct ones.
// A replacement publishes two trust sets, and a quick verifier confirms both.
func (f *fleet) repeatedReports(what string, before reportCounts, distinct int64) error {
	time.Sleep(settleTime) // a repeated report can follow the last new one
	after, err := f.countReports()
	if err != nil {
		return err
	}
	processed, verifiers := after.processed-before.processed, float64(f.verifiers)
	note := fmt.Sprintf("%.0f processed, %d distinct, %.0f refused as busy, %.0f challenges", processed, distinct, after.refused-before.refused, after.challenges-before.challenges)
	if processed < verifiers {
		return fmt.Errorf("the leader has changed, or not all verifiers have reported: %s", note)
	}
	f.table.atMost(fmt.Sprintf("key %s: reports processed twice", what), 100*(processed-float64(distinct))/verifiers, 1, "%", note)
	return nil
}

func (f *fleet) countReports() (sum reportCounts, err error) {
	leader, err := f.leader(f.ctx)
	if err != nil {
		return sum, err
	}
	for node := 1; node <= nodes; node++ {
		requests, err := f.requestsByRoute(node)
		if err != nil {
			return sum, fmt.Errorf("read the metrics of n%d: %w", node, err)
		}
		refused := requests["queue confirmations"]
		sum.refused += refused
		sum.challenges += requests["consumer.challenge"]
		if node == leader {
			sum.processed = requests["consumer.confirm"] - refused
		}
	}
	return sum, nil
}

func (f *fleet) requestsByRoute(node int) (map[string]float64, error) {
	req, err := http.NewRequestWithContext(f.ctx, http.MethodGet, "http://"+f.configs[node-1].Listen.Metrics+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	requests := map[string]float64{}
	for line := range strings.SplitSeq(string(body), "\n") {
		if !strings.HasPrefix(line, "chancery_transport_requests_total{") {
			continue
		}
		_, rest, _ := strings.Cut(line, `route="`)
		route, value, _ := strings.Cut(rest, `"} `)
		count, err := strconv.ParseFloat(value, 64)
		if err != nil {
			return nil, fmt.Errorf("parse %q: %w", line, err)
		}
		requests[route] += count
	}
	return requests, nil
}
