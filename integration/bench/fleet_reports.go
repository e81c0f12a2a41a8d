//go:build linux && cgo

package main

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// reportCounts are requests of verifiers since the nodes started.
type reportCounts struct {
	processed  float64 // reports that the leader has admitted, whatever their result
	refused    float64 // reports that a busy node has not admitted
	challenges float64
}

// repeatedReports adds a row with the reports that the leader has processed beyond one per verifier.
func (f *fleet) repeatedReports(what string, before reportCounts) error {
	time.Sleep(settleTime) // a repeated report can follow the last new one
	after, err := f.countReports()
	if err != nil {
		return err
	}
	processed, verifiers := after.processed-before.processed, float64(f.verifiers)
	note := fmt.Sprintf("%.0f processed, %.0f refused as busy, %.0f challenges", processed, after.refused-before.refused, after.challenges-before.challenges)
	if processed < verifiers {
		return fmt.Errorf("the leader has changed, or not all verifiers have reported: %s", note)
	}
	f.table.atMost(fmt.Sprintf("key %s: reports processed twice", what), 100*(processed-verifiers)/verifiers, 1, "%", note)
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
