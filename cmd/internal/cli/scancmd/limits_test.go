package scancmd

import (
	"encoding/binary"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/scan"
)

// checkGap checks that the inventory of m fails the scan for one reason.
func checkGap(t *testing.T, m *matcher, reason string) {
	t.Helper()
	m.reportInventory(nil)
	if got := m.report.Skipped; len(got) != 1 || !strings.Contains(got[0].Reason, reason) || m.report.verdict(true, false, false) == nil {
		t.Errorf("skipped %+v", got)
	}
}

func newInventoryMatcher() *matcher {
	m := newMatcher(true, "")
	m.inventory = newInventory(time.Now())
	return m
}

func TestKeyPairLimit(t *testing.T) {
	m := newInventoryMatcher()
	numbered := func(n int, kind scan.Kind) *find {
		return &find{Find: scan.Find{Kind: kind}, keyHashes: []string{hashOf(binary.AppendVarint(nil, int64(n)))}}
	}
	for n := range maxKeyPairs + 3 {
		m.inventory.add(numbered(n, scan.PublicKey))
	}
	m.inventory.add(numbered(0, scan.PrivateKey))
	checkGap(t, m, "3 further finds")
	if len(m.report.Keys) != maxKeyPairs || m.report.count(statusPrivate) != 1 {
		t.Errorf("got %d keys, of which %d are private", len(m.report.Keys), m.report.count(statusPrivate))
	}
}

func TestCertificateLimit(t *testing.T) {
	m := newInventoryMatcher()
	m.inventory.certificates.bytes = maxCertificateBytes
	for _, der := range []string{"first", "second"} {
		m.inventory.add(&find{Find: scan.Find{Kind: scan.Certificate, X509: []byte(der)}, keyHashes: []string{der}, at: place{Path: der}})
	}
	checkGap(t, m, "too many certificates to match")
}

func TestSignatureLimit(t *testing.T) {
	m := newInventoryMatcher()
	if !m.inventory.spend(maxSignatureChecks, &certificate{}) || m.inventory.spend(1, &certificate{}) || m.inventory.spend(1, &certificate{}) {
		t.Error("the limit is not exact")
	}
	checkGap(t, m, "some were not verified")
}
