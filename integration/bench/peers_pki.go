//go:build linux && cgo

package main

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	ocspSerials    = 256 // certificates that the OCSP row asks about
	revokedSampled = 10  // certificates of a round whose revocation is confirmed by OCSP
)

// A peerCA checks the certificates of one product, and keeps the stored ones for the OCSP and
// revocation rows.
type peerCA struct {
	certs     []*x509.Certificate // of the CA
	issue     *workload           // of stored certificates
	responder func() (*target, error)
	ocspPath  string

	mu      sync.Mutex // guards the fields below
	serials map[string]bool
	stock   []leaf // stored and unused
	revoked []leaf // in the current round
}

type leaf struct{ cert, issuer *x509.Certificate }

// check verifies a certificate that was issued for csr.
func (ca *peerCA) check(csr csrInput, certPEM string, revocable bool) error {
	cert, err := userinput.Leaf("the response", []byte(certPEM))
	if err != nil {
		return err
	}
	i := slices.IndexFunc(ca.certs, func(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, cert.RawIssuer) })
	if i < 0 {
		return errors.New("the certificate has an unknown issuer")
	}
	if err := cert.CheckSignatureFrom(ca.certs[i]); err != nil {
		return err
	}
	if now := time.Now(); !csr.key.Equal(cert.PublicKey) || !slices.Contains(cert.DNSNames, csr.name) || now.Before(cert.NotBefore) || now.After(cert.NotAfter) {
		return errors.New("the certificate has the wrong key, name or validity period")
	}
	ca.mu.Lock()
	defer ca.mu.Unlock()
	serial := string(cert.SerialNumber.Bytes())
	if ca.serials[serial] {
		return errors.New("the serial number was used before")
	}
	ca.serials[serial] = true
	if revocable {
		ca.stock = append(ca.stock, leaf{&x509.Certificate{SerialNumber: cert.SerialNumber}, ca.certs[i]})
	}
	return nil
}

// take removes n certificates from the stock, and first issues more if needed.
func (ca *peerCA) take(n int) ([]leaf, error) {
	for len(ca.stock) < n {
		noCPU := func() (time.Duration, error) { return 0, nil }
		if _, err := ca.issue.measure(issueCallers, time.Second, noCPU, func(run func() error) error { return run() }); err != nil {
			return nil, fmt.Errorf("issue certificates in advance: %w", err)
		}
	}
	taken := ca.stock[:n]
	ca.stock = ca.stock[n:]
	return taken, nil
}

// ocspWorkload asks about the same valid certificates in every round, without a nonce.
func (ca *peerCA) ocspWorkload() *workload {
	var leaves []leaf
	return &workload{target: ca.responder, calls: func(t *target) (calls []call, err error) {
		if leaves == nil {
			if leaves, err = ca.take(ocspSerials); err != nil {
				return nil, err
			}
		}
		for _, l := range leaves {
			c, err := ca.ocspCall(t, l, xocsp.Good)
			if err != nil {
				return nil, err
			}
			calls = append(calls, c)
		}
		return calls, nil
	}}
}

func (ca *peerCA) ocspCall(t *target, l leaf, status int) (call, error) {
	der, err := xocsp.CreateRequest(l.cert, l.issuer, nil)
	if err != nil {
		return call{}, err
	}
	request := fmt.Appendf(nil, "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s", ca.ocspPath, t.address, wire.TypeOCSPRequest, len(der), der)
	var verified sync.Map // cached responses are identical, so each is verified once
	return call{request, func(body []byte) error {
		if _, ok := verified.Load(string(body)); ok {
			return nil
		}
		r, err := xocsp.ParseResponseForCert(body, l.cert, l.issuer)
		if err != nil {
			return err
		}
		if r.Status != status {
			return fmt.Errorf("OCSP status is %d, want %d", r.Status, status)
		}
		verified.Store(string(body), true)
		return nil
	}}, nil
}

// revokeWorkload revokes each certificate once. After a round, OCSP must report a sample of
// them as revoked.
func (ca *peerCA) revokeWorkload(api func() (*target, error), revoke func(t *target, serial []byte) call) *workload {
	return &workload{target: api, after: ca.confirmRevoked, singleUse: func(t *target, n int) ([]call, error) {
		leaves, err := ca.take(n)
		if err != nil {
			return nil, err
		}
		var calls []call
		for _, l := range leaves {
			c := revoke(t, l.cert.SerialNumber.Bytes())
			calls = append(calls, call{c.request, func(body []byte) error {
				ca.mu.Lock()
				ca.revoked = append(ca.revoked, l)
				ca.mu.Unlock()
				return c.check(body)
			}})
		}
		return calls, nil
	}}
}

func (ca *peerCA) confirmRevoked() error {
	t, err := ca.responder()
	if err != nil {
		return err
	}
	for i := len(ca.revoked) - 1; i >= 0; i -= len(ca.revoked)/revokedSampled + 1 {
		c, err := ca.ocspCall(t, ca.revoked[i], xocsp.Revoked)
		if err != nil {
			return err
		}
		if err := t.send(c); err != nil {
			return fmt.Errorf("confirm a revocation: %w", err)
		}
	}
	ca.revoked = nil
	return nil
}
