//go:build linux && cgo

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"filippo.io/mldsa"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// mldsaBound is the most that a node's ML-DSA signature may cost, relative to the library.
const mldsaBound = 1.5

// signMLDSA compares a node that has the software key store with the bare library. Both verify
// each signature.
func (b *bench) signMLDSA() (err error) {
	if err := b.end(); err != nil {
		return err
	}
	c, err := b.startCluster("mldsa", "soft")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	key := wire.CreateKey{Name: "mldsa", Purpose: "artifact", Alg: lifecycle.MLDSA65, Owner: "bench@example.com", BusinessReason: "measure",
		Policy: []byte(`{"verify_one_in":1}`)}
	if _, err := c.client.CreateKey(b.ctx, key, client.Wait("active", 30*time.Second)); err != nil {
		return fmt.Errorf("create the ML-DSA key: %w", err)
	}
	pid, err := c.pid(signNode)
	if err != nil {
		return err
	}
	message := make([]byte, 1024)
	body, err := json.Marshal(map[string][]byte{"message": message})
	if err != nil {
		return err
	}
	api := c.api(signNode)
	node := &side{name: "mldsa", target: api, callers: signers, pid: pid, node: signNode, of: c,
		request: always(api.request("POST", wire.Path(wire.PathSign, key.Name), string(body)))}
	var bareCosts []float64
	if err := b.alternate([]*side{node}, (*load).cpu, func() error {
		us, err := bareMLDSACost(message, b.each)
		bareCosts = append(bareCosts, us)
		return err
	}); err != nil {
		return err
	}
	ours, bare := median(node.results), median(bareCosts)
	b.table.atMost("sign, ML-DSA-65, each verified: CPU / bare mldsa Sign+Verify", ours/bare, mldsaBound, "x", fmt.Sprintf("%.0f us of CPU against %.0f us", ours, bare))
	return nil
}

// bareMLDSACost signs and verifies message for d, and returns the CPU time of one signature in
// microseconds. The callers of this process are idle meanwhile.
func bareMLDSACost(message []byte, d time.Duration) (float64, error) {
	key, err := mldsa.GenerateKey(mldsa.MLDSA65())
	if err != nil {
		return 0, err
	}
	public := key.PublicKey()
	n, before := 0, selfCPU()
	for start := time.Now(); n == 0 || time.Since(start) < d; n++ {
		sig, err := key.Sign(nil, message, nil)
		if err == nil {
			err = mldsa.Verify(public, message, sig, nil)
		}
		if err != nil {
			return 0, fmt.Errorf("sign with the bare library: %w", err)
		}
	}
	return float64((selfCPU() - before).Nanoseconds()) / 1000 / float64(n), nil
}
