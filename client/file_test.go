package client

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestCredentialsAsTheyAreSaved: the CA, a certificate with its CA in front, and its key
// with a byte-order mark, all three in one file.
func TestCredentialsAsTheyAreSaved(t *testing.T) {
	make := func(ca bool) (text string, key *ecdsa.PrivateKey) {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		c := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IsCA: ca, BasicConstraintsValid: true}
		der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), key
	}
	ca, _ := make(true)
	leaf, key := make(false)
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "all.pem")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("\ufeff" + strings.ReplaceAll(ca+leaf+string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})), "\n", "\r\n"))
	cfg := Config{Addrs: []string{"127.0.0.1:1"}, CAFile: file, CertFile: file, KeyFile: file}
	if _, err := cfg.trust(true); err != nil {
		t.Fatal(err)
	}
	c, err := cfg.tls()
	if err != nil {
		t.Fatal(err)
	}
	if got := c.Certificates[0]; !key.Equal(got.PrivateKey) || got.Leaf.IsCA || len(got.Certificate) != 2 {
		t.Errorf("another certificate leads the chain: %+v", got.Leaf.Subject)
	}
	write(leaf[1:] + ca)
	if _, err := cfg.trust(true); err == nil || !strings.Contains(err.Error(), "line 1 of "+file) {
		t.Errorf("a damaged CA file: %v", err)
	}
}
