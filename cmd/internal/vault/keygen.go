package vault

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/transport/wire"
)

// rsaQueueTimeout is shorter than the 60 s after which Vault's clients give up.
const rsaQueueTimeout = 30 * time.Second

// cheapKeyType costs about as much to generate as a JWT to verify.
const cheapKeyType = "P-256"

// leafKeyTypes maps the entries of a profile's keys.
var leafKeyTypes = map[string]struct {
	alg  lifecycle.Algorithm
	bits int
}{
	"P-256": {alg: lifecycle.ES256}, "P-384": {alg: lifecycle.ES384}, "Ed25519": {alg: lifecycle.EdDSA},
	"RSA-2048": {lifecycle.RS256, 2048}, "RSA-3072": {lifecycle.RS256, 3072}, "RSA-4096": {lifecycle.RS256, 4096},
}

// A generatedKey exists only in memory and in the response. It must never be logged.
type generatedKey struct {
	kind string // Vault's private_key_type
	pem  string
	csr  string
}

func (c *call) acquireRSASlot() bool {
	defer requesttime.Begin(c.r.Context(), requesttime.Queue).End()
	select {
	case c.rsaSlots <- struct{}{}:
		return true
	case <-time.After(rsaQueueTimeout):
	case <-c.r.Context().Done():
	}
	return false
}

func (c *call) generateKey(keyType string, pkcs8 bool) (*generatedKey, error) {
	t, ok := leafKeyTypes[keyType]
	if !ok {
		return nil, invalid("cannot generate a key of type %s, the first in the profile: send a CSR to sign", keyType)
	}
	if t.alg.IsRSA() {
		if !c.acquireRSASlot() {
			return nil, errRSABusy
		}
		defer func() { <-c.rsaSlots }()
	}
	private, err := hsm.GenerateInMemory(t.alg, t.bits)
	if err != nil {
		return nil, fmt.Errorf("generate a key: %w", err)
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, new(x509.CertificateRequest), private)
	if err != nil {
		return nil, fmt.Errorf("create a CSR: %w", err)
	}
	kind, block := "ed25519", pem.Block{Type: "PRIVATE KEY"}
	switch k := private.(type) {
	case *rsa.PrivateKey:
		if kind = "rsa"; !pkcs8 {
			block.Type, block.Bytes = "RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(k)
		}
	case *ecdsa.PrivateKey:
		if kind = "ec"; !pkcs8 {
			block.Type = "EC PRIVATE KEY"
			block.Bytes, err = x509.MarshalECPrivateKey(k)
		}
	}
	if block.Type == "PRIVATE KEY" {
		block.Bytes, err = x509.MarshalPKCS8PrivateKey(private)
	}
	if err != nil {
		return nil, fmt.Errorf("encode a key: %w", err)
	}
	return &generatedKey{kind: kind, pem: string(pem.EncodeToMemory(&block)), csr: encodePEM("CERTIFICATE REQUEST", csr)}, nil
}

var errRSABusy = wire.Errorf(wire.Busy, "too many requests are waiting for an RSA key").WithHint("list P-256 first in the profile's keys, or send a CSR to sign")

func encodePEM(blockType string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: blockType, Bytes: der}))
}
