// Package certsig verifies the signatures of node certificates and caches the valid ones, because a node
// checks the same few every few seconds.
package certsig

import (
	"crypto/x509"
	"sync"
)

const maxCached = 256

// A pair is the DER of a certificate and of its issuer, on which the result depends alone.
type pair struct{ cert, issuer string }

var (
	mu    sync.Mutex // guards valid; not held while verifying
	valid = map[pair]bool{}
)

// Check is cert.CheckSignatureFrom(issuer).
func Check(cert, issuer *x509.Certificate) error {
	p := pair{string(cert.Raw), string(issuer.Raw)}
	mu.Lock()
	cached := valid[p]
	mu.Unlock()
	if cached && p.cert != "" && p.issuer != "" { // only a parsed certificate has its DER
		return nil
	}
	if err := cert.CheckSignatureFrom(issuer); err != nil {
		return err
	}
	mu.Lock()
	defer mu.Unlock()
	if len(valid) >= maxCached {
		clear(valid)
	}
	valid[p] = true
	return nil
}
