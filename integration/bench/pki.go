//go:build linux && cgo

package main

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

const (
	issuerName   = "pki"
	issuerReady  = time.Minute
	issueCallers = 32
	// preparedRequests are made in advance, each with a key of its own.
	preparedRequests = 4096
)

// pkiCluster is a cluster with software key stores and an issuer, and the certificates that
// it has issued.
type pkiCluster struct {
	*cluster
	bodies [][]byte // of requests to issue

	mu      sync.Mutex // owns what follows
	serials []string   // issued and not revoked yet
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
	s.name, s.seen = "issue", func(_ int, body []byte) { p.issued(body) }
	return s
}

// issuingFrom is issuing for any issuer. It does not collect the serials.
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

// issued remembers the serial in an answer.
func (p *pkiCluster) issued(body []byte) {
	_, rest, _ := bytes.Cut(body, []byte(`"serial":"`))
	serial, _, ok := bytes.Cut(rest, []byte{'"'})
	if !ok {
		return // fewer to be revoked: take says so
	}
	p.mu.Lock()
	p.serials = append(p.serials, string(serial))
	p.mu.Unlock()
}

// take is a certificate that is not revoked yet; "" = there are no more.
func (p *pkiCluster) take() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.serials) == 0 {
		return ""
	}
	serial := p.serials[0]
	p.serials = p.serials[1:]
	return serial
}

func (p *pkiCluster) left() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.serials)
}

// stock issues until n certificates are there to be revoked.
func (p *pkiCluster) stock(b *bench, n int) error {
	s := p.issuing(issueCallers)
	l, err := newLoad(s.target, s.callers, s.request, s.further...)
	if err != nil {
		return err
	}
	defer l.close()
	l.seen = s.seen
	for p.left() < n {
		if _, _, err := l.run(time.Second); err != nil {
			return fmt.Errorf("issue in advance: %w", err)
		}
		b.say("%d of %d certificates issued in advance", p.left(), n)
	}
	return nil
}
