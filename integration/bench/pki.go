//go:build linux && cgo

package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	issuerName   = "pki"
	issuerReady  = time.Minute
	issueCallers = 32
	revokers     = 16
	// preparedRequests are made in advance, each with a key of its own.
	preparedRequests = 4096
)

// pkiCluster is a cluster with software key stores and an issuer.
type pkiCluster struct {
	*cluster
	bodies [][]byte // of requests to issue
}

// startPKI brings the cluster up, once a run, and waits until each node can issue,
// revoke and answer. It ends the one without a PKI, which no later group needs.
func (b *bench) startPKI() (*pkiCluster, error) {
	if b.pki != nil {
		return b.pki, nil
	}
	if err := b.end(); err != nil {
		return nil, err
	}
	c, err := b.startCluster("pki", "soft")
	if err != nil {
		return nil, err
	}
	b.pki = &pkiCluster{cluster: c}
	if err := b.pki.createIssuer(b, nil); err != nil {
		return nil, err
	}
	return b.pki, b.pki.prepare()
}

// createIssuer creates a root and an issuing CA, and waits until the latter is ready.
func (p *pkiCluster) createIssuer(b *bench, sharing *wire.Sharing) error {
	for _, is := range []wire.CreateIssuer{{Name: issuerName + "-root", Kind: "root", Node: "n1"}, {Name: issuerName, Kind: "issuing", Parent: issuerName + "-root", Sharing: sharing}} {
		is.Owner, is.Reason = "bench@example.com", "measure"
		if _, err := p.client.CreateIssuer(b.ctx, is); err != nil {
			return fmt.Errorf("create the issuer %s: %w", is.Name, err)
		}
	}
	return p.wait(b, issuerName)
}

// wait until each instance has its CA certificate, a CRL and the responders.
func (p *pkiCluster) wait(b *bench, issuer string) error {
	for end := time.Now().Add(issuerReady); ; {
		ready := 0
		is, err := p.client.Issuer(b.ctx, issuer)
		if err == nil {
			for _, i := range is.Instances {
				if i.Subject != "" && i.CRLNumber > 0 && i.Responders == len(p.configs) {
					ready++
				}
			}
		}
		switch {
		case ready == len(p.configs):
			return nil
		case time.Now().After(end) || b.ctx.Err() != nil:
			return errors.Join(fmt.Errorf("%d of %d instances can issue after %v", ready, len(p.configs), issuerReady), err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// prepare makes the requests: what a requester's key costs is not the servers' concern.
func (p *pkiCluster) prepare() error {
	for i := range preparedRequests {
		csr, err := newCSR(i)
		if err != nil {
			return err
		}
		body, err := json.Marshal(wire.IssueCertificate{Profile: "server", CSR: csr})
		if err != nil {
			return err
		}
		p.bodies = append(p.bodies, body)
	}
	return nil
}

// newCSR returns a request in PEM for a new key and a numbered host.
func newCSR(host int) (string, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{fmt.Sprintf("host-%d.bench.example.com", host)}}, key)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})), err
}

// issuing is a side whose callers issue certificates on all three nodes.
func (p *pkiCluster) issuing(callers int) *side {
	s := p.issuingFrom(issuerName, callers)
	s.name = "issue"
	return s
}

// issuingFrom is issuing for any issuer.
func (p *pkiCluster) issuingFrom(issuer string, callers int) *side {
	var apis []*target
	for node := 1; node <= nodes; node++ {
		apis = append(apis, p.api(node))
	}
	path := wire.Path(wire.PathIssueCertificate, issuer)
	return &side{name: "issue-" + issuer, target: apis[0], further: apis[1:], callers: callers, node: 1, of: p.cluster,
		request: func(caller, turn int) []byte {
			return apis[caller%nodes].request("POST", path, string(p.bodies[(turn*callers+caller)%len(p.bodies)]))
		}}
}

func (p *pkiCluster) revokeOne(ctx context.Context, serials ...string) error {
	_, err := p.client.RevokeCertificates(ctx, wire.RevokeCertificates{Issuer: issuerName, Serials: serials, Reason: lifecycle.Superseded})
	if err != nil {
		return fmt.Errorf("revoke: %w", err)
	}
	return nil
}
