//go:build linux && cgo

package main

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/integration/internal/testcluster"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	deviceRow = "hsm-cert"
	fenceRow  = "fence"
	auditRow  = "audit-list"
	joinRow   = "join"
)

// A rowGroup is the rows that share a pair of clusters.
type rowGroup struct {
	rows    []string
	compare func() error
}

func (r *releaseComparison) groups() []rowGroup {
	workloads := []string{idleRow}
	for _, row := range peerRows {
		workloads = append(workloads, row.name)
	}
	return []rowGroup{
		{workloads, r.compareWorkloads},
		{[]string{deviceRow}, r.compareDevices},
		{[]string{fenceRow}, r.compareFences},
		{[]string{auditRow}, r.compareAuditLists},
		{[]string{joinRow}, r.compareJoins},
	}
}

// withClusters runs fn on a new cluster of each build, in the order of builds.
func (r *releaseComparison) withClusters(name, keyStore string, fn func([]*cluster) error) (err error) {
	var clusters []*cluster
	for _, b := range r.builds() {
		c, startErr := b.startCluster(name, keyStore)
		if startErr != nil {
			return fmt.Errorf("start the %s: %w", b.name, startErr)
		}
		defer func() { err = errors.Join(err, c.stop()) }()
		clusters = append(clusters, c)
	}
	return fn(clusters)
}

// compareWorkloads measures the rows of make bench-peers.
func (r *releaseComparison) compareWorkloads() error {
	in, err := newInputs()
	if err != nil {
		return err
	}
	return r.withClusters("workloads", "soft", func(clusters []*cluster) error {
		var products []*product
		for i, b := range r.builds() {
			p, err := b.chanceryProduct(b.name, clusters[i], in)
			if err != nil {
				return fmt.Errorf("configure the %s: %w", b.name, err)
			}
			products = append(products, p)
		}
		if r.selected(idleRow) { // first, because the nodes have work left over after the load
			if err := r.compareIdle(products); err != nil {
				return err
			}
		}
		for _, row := range peerRows {
			if !r.selected(row.name) {
				continue
			}
			pair := []roundFunc{r.release.workloadRound(products[0], row), r.checkout.workloadRound(products[1], row)}
			if err := r.compare(row.name, perSecond, r.each, pair); err != nil {
				return err
			}
		}
		return nil
	})
}

func (b *build) workloadRound(p *product, row peerRow) roundFunc {
	return func(r round) (float64, error) {
		s, err := p.workloads[row.op].measure(row.callers, r.length, p.cpu, func(run func() error) error {
			return b.underLoad(p.cluster, r, run)
		})
		b.say("%s: %.0f us of CPU time per response, %d requests failed", b.name, s.cpu, s.failed)
		return s.rate, err
	}
}

// compareIdle measures both clusters at the same time.
func (r *releaseComparison) compareIdle(products []*product) error {
	c := &comparison{bench: r.bench, idleFor: 10 * r.each}
	used, err := c.measureIdle(products)
	if err != nil {
		return err
	}
	r.report(idleRow, msPerSecond, used[0], used[1])
	noLoad := func() error { return nil }
	for i, b := range r.builds() {
		if err := b.profileNodes(products[i].cluster, idleRow+"-"+b.name, noLoad); err != nil {
			return err
		}
	}
	return nil
}

// compareDevices measures the certificates that one SDK client gets from three network HSMs.
func (r *releaseComparison) compareDevices() error {
	return r.release.withDeviceRound(func(release roundFunc) error {
		return r.checkout.withDeviceRound(func(checkout roundFunc) error {
			return r.compare(deviceRow, perSecond, 4*r.each, []roundFunc{release, checkout})
		})
	})
}

func (b *build) withDeviceRound(fn func(roundFunc) error) error {
	return b.withDevices(networkDevice, nodes, func(c *deviceCluster) error {
		sdk, err := c.newClient(c.token)
		if err != nil {
			return err
		}
		defer sdk.Close()
		return fn(func(r round) (rate float64, err error) {
			err = b.underLoad(c.cluster, r, func() error {
				issued := closedLoop(b.ctx, 48, r.length, c.issueWith(sdk))
				rate = issued.rate()
				return issued.err
			})
			return rate, err
		})
	})
}

// compareFences measures the time until a suspension is fenced, while every node signs.
func (r *releaseComparison) compareFences() error {
	return r.withClusters(fenceRow, "pkcs11", func(clusters []*cluster) error {
		var pair []roundFunc
		for i, b := range r.builds() {
			c := clusters[i]
			if err := errors.Join(c.key(r.ctx, "fence-load", ""), c.key(r.ctx, "fence-subject", "")); err != nil {
				return err
			}
			pair = append(pair, b.fenceRound(c))
		}
		return r.compare(fenceRow, milliseconds, r.each, pair)
	})
}

func (b *build) fenceRound(c *cluster) roundFunc {
	return func(r round) (float64, error) {
		stop, err := b.signEverywhere(c, "fence-load")
		if err != nil {
			return 0, err
		}
		ms, err := b.medianLatency(c, r, func() (float64, error) {
			took, err := b.suspend(c, 1)
			if err != nil {
				return 0, err
			}
			return took[0], nil
		})
		if stop() == 0 {
			return 0, errors.Join(errors.New("no signature succeeded during the round"), err)
		}
		return ms, err
	}
}

// medianLatency repeats measure for the length of a round, and at least once.
func (b *build) medianLatency(c *cluster, r round, measure func() (ms float64, err error)) (float64, error) {
	var took []float64
	err := b.underLoad(c, r, func() error {
		for start := time.Now(); len(took) == 0 || time.Since(start) < r.length; {
			ms, err := measure()
			if err != nil {
				return err
			}
			took = append(took, ms)
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	return median(took), nil
}

// compareAuditLists measures audit list for a rarely used key. Both builds read copies of one
// journal, because the time depends on how full the last, unsealed segment is.
func (r *releaseComparison) compareAuditLists() (err error) {
	busy, rare, err := r.writeJournals()
	if err != nil {
		return fmt.Errorf("write the journal: %w", err)
	}
	var pair []roundFunc
	for _, b := range r.builds() {
		n, startErr := b.startJournalNode()
		if startErr != nil {
			return fmt.Errorf("start the %s: %w", b.name, startErr)
		}
		defer func() { err = errors.Join(err, n.stop()) }()
		if err := n.awaitIdle(busy); err != nil {
			return err
		}
		pair = append(pair, func(r round) (float64, error) {
			return b.medianLatency(n.cluster, r, func() (float64, error) { return n.listRare(rare) })
		})
	}
	return r.compare(auditRow, milliseconds, r.each, pair)
}

// writeJournals fills the journal of the release's node, stops the node, and copies it for the checkout.
func (r *releaseComparison) writeJournals() (busy, rare uint64, err error) {
	n, err := r.release.startJournalNode()
	if err != nil {
		return 0, 0, err
	}
	busy, rare, err = n.populate(r.signatures)
	if err == nil {
		err = n.awaitIdle(busy)
	}
	if err := errors.Join(err, n.stop()); err != nil {
		return 0, 0, err
	}
	// Unlike os.CopyFS, cp preserves the permissions of the key files.
	cp := exec.CommandContext(r.ctx, "cp", "-a", filepath.Dir(n.dir), r.checkout.dir)
	if _, err := testcluster.Output(cp, nil); err != nil {
		return 0, 0, err
	}
	return busy, rare, editConfig(filepath.Join(r.checkout.journalDir(), "n1"), moveListeners)
}

// listRare times audit list, and checks that it finds all signatures of the rare key.
func (n *journalNode) listRare(want uint64) (ms float64, err error) {
	var list wire.List[wire.AuditRecord]
	seconds, err := n.timed(&list, "audit", "list", "--key", "rare")
	if err != nil {
		return 0, err
	}
	var found uint64
	for _, record := range list.Items {
		if audit.Kind(record.Kind) == audit.SignReleased {
			found++
		}
	}
	if found != want {
		return 0, fmt.Errorf("audit list found %d signatures, want %d", found, want)
	}
	return 1000 * seconds, nil
}
