//go:build linux && cgo

package main

import (
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"os"

	"github.com/chancery-project/chancery/cmd/dev"
	"github.com/chancery-project/chancery/transport/wire"
)

// estRow compares the EST listener with the API of the same cluster, on open connections.
var estRow = peerRow{"est-enroll", "stored certificate", opCert, 32, 0.85}

func (c *comparison) compareEST(in *inputs) (err error) {
	servers, err := c.startWith("est", dev.Options{Nodes: nodes, KeyStore: "soft", ESTLabel: issuerName + ".server"})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, servers.stop()) }()
	ca := &peerCA{serials: map[string]bool{}}
	if err := c.createPeerIssuer(servers, ca, &wire.Sharing{NoEscrow: true}); err != nil {
		return fmt.Errorf("configure Chancery: %w", err)
	}
	report := &peerReport{out: os.Stdout, products: []*product{
		{name: "API", cpu: servers.cpu, cluster: servers, workloads: map[operation]*workload{opCert: c.issueWorkload(servers, ca, in, "server", 0, true)}},
		{name: "EST", cpu: servers.cpu, cluster: servers, workloads: map[operation]*workload{opCert: c.enrollWorkload(servers, ca, in)}},
	}}
	report.header("The EST listener beside Chancery's API", c.rounds, c.each)
	if err := c.measureRows([]peerRow{estRow}, report); err != nil {
		return err
	}
	report.footer()
	return nil
}

func (b *bench) enrollWorkload(c *cluster, ca *peerCA, in *inputs) *workload {
	header := "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(":"+c.token)) + "\r\nContent-Type: application/pkcs10\r\n"
	listener := b.afterLeader(c, 0, func(node int) *target {
		return &target{address: c.configs[node-1].Listen.EST, tls: c.api(node).tls}
	})
	return &workload{target: listener, calls: pooled(poolSize, func(t *target, i int) call {
		block, _ := pem.Decode([]byte(in.csrs[i].pem))
		csr := base64.StdEncoding.EncodeToString(block.Bytes)
		request := fmt.Appendf(nil, "POST /.well-known/est/simpleenroll HTTP/1.1\r\nHost: %s\r\n%sContent-Length: %d\r\n\r\n%s", t.address, header, len(csr), csr)
		return call{request, func(body []byte) error {
			der, err := base64.StdEncoding.AppendDecode(nil, body)
			if err != nil {
				return err
			}
			return ca.check(in.csrs[i], string(der), true)
		}}
	})}
}
