//go:build linux && cgo

package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// signedBound is the most that signed_changes=required may add to the cost of an operation.
const signedBound = 1.03

// signedChanges compares a cluster that requires signed changes with one that does not.
func (b *bench) signedChanges() (err error) {
	if err := b.end(); err != nil {
		return err
	}
	b.pki = nil
	in, err := newInputs()
	if err != nil {
		return err
	}
	var products []*product
	for _, mode := range []lifecycle.SignedChanges{lifecycle.SignaturesOptional, lifecycle.SignaturesRequired} {
		c, startErr := b.startCluster(string(mode), "soft")
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, c.stop()) }()
		if mode == lifecycle.SignaturesRequired {
			if err := b.requireSignatures(c); err != nil {
				return err
			}
		}
		p, err := b.chanceryProduct(string(mode), c, in)
		if err != nil {
			return err
		}
		products = append(products, p)
	}
	for _, row := range peerRows {
		if !slices.Contains([]string{"sign", "cert", "revoke"}, row.name) {
			continue
		}
		samples, err := (&comparison{bench: b}).measureRow(row, products)
		if err != nil {
			return err
		}
		ratios := make([]float64, b.rounds)
		for i := range ratios {
			ratios[i] = samples[1][i].cpu / samples[0][i].cpu
		}
		b.table.atMost(row.name+", signed changes: CPU of three nodes / unsigned changes", median(ratios), signedBound, "x",
			fmt.Sprintf("rounds from %.2f to %.2f", slices.Min(ratios), slices.Max(ratios)))
	}
	return nil
}

func (b *bench) requireSignatures(c *cluster) error {
	current, err := c.client.Cluster(b.ctx, client.Consistency(wire.Linearizable))
	if err != nil {
		return err
	}
	current.Settings.SignedChanges = lifecycle.SignaturesRequired
	_, err = c.client.SetCluster(b.ctx, wire.SetCluster{Settings: current.Settings}, client.IfMatch(current.Revision))
	return err
}
