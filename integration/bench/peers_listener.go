//go:build linux && cgo

package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

// listenerRows compare the listener for Vault's clients with the API of the same cluster.
var listenerRows = []peerRow{
	{"listener-sign", "sign", opSign, 32, 0.85},
	{"listener-cert", "stored certificate", opCert, 32, 0.85},
	{"listener-cert-unstored", "24 h certificate, store = false", opUnstoredCert, 32, 0.85},
}

// compareListener uses a cluster of its own, because only shared keys can be mounted.
func (c *comparison) compareListener(in *inputs) (err error) {
	nodes, err := c.startCluster("listener", "soft")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, nodes.stop()) }()
	products, err := c.listenerProducts(nodes, in)
	if err != nil {
		return fmt.Errorf("configure Chancery: %w", err)
	}
	report := &peerReport{out: os.Stdout, products: products}
	report.header("The listener for Vault's clients beside Chancery's API", c.rounds, c.each)
	if err := c.measureRows(c.listenerRows, report); err != nil {
		return err
	}
	report.footer()
	return nil
}

// listenerProducts returns the API and the listener of c, which use the same key and issuer.
func (b *bench) listenerProducts(c *cluster, in *inputs) ([]*product, error) {
	shared := &wire.Sharing{NoEscrow: true}
	keys, err := b.createExported(c, "sig", "artifact", shared)
	if err != nil {
		return nil, err
	}
	ca := &peerCA{serials: map[string]bool{}}
	if err := b.createPeerIssuer(c, ca, shared); err != nil {
		return nil, err
	}
	current, err := c.client.Cluster(b.ctx, client.Consistency(wire.Linearizable))
	if err != nil {
		return nil, err
	}
	current.Settings.VaultMounts = []string{"pki=" + issuerName, "transit=sig"}
	if _, err := c.client.SetCluster(b.ctx, wire.SetCluster{Settings: current.Settings}, client.IfMatch(current.Revision)); err != nil {
		return nil, err
	}

	api := b.afterLeader(c, 0, c.api)
	listener := b.afterLeader(c, 0, func(node int) *target {
		return &target{address: c.configs[node-1].Listen.Vault, tls: c.api(node).tls, header: "X-Vault-Token: " + c.token + "\r\n"}
	})
	issue := func(profile string, ttl time.Duration, stored bool) *workload {
		return b.withStore(c, profile, stored, &workload{target: listener, calls: pooled(poolSize, func(t *target, i int) call {
			return jsonCall(t, "POST", "/v1/pki/sign/"+profile, vaultObject{"csr": in.csrs[i].pem, "ttl": ttl.String()}, func(r *vaultResponse) error {
				return ca.check(in.csrs[i], r.Data.Certificate, false)
			})
		})})
	}
	return []*product{
		{name: "API", cpu: c.cpu, cluster: c, workloads: map[operation]*workload{
			opSign:         signWorkload(api, keys, in),
			opCert:         b.issueWorkload(c, ca, in, "server", 72*time.Hour, true),
			opUnstoredCert: b.issueWorkload(c, ca, in, "workload", 24*time.Hour, false),
		}},
		{name: "Listener", cpu: c.cpu, cluster: c, workloads: map[operation]*workload{
			opSign:         transitWorkload(listener, keys.Keys[0].Key, in),
			opCert:         issue("server", 72*time.Hour, true),
			opUnstoredCert: issue("workload", 24*time.Hour, false),
		}},
	}, nil
}
