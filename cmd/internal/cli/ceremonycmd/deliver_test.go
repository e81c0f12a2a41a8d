package ceremonycmd

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestSupersedes(t *testing.T) {
	certificate := func(domain string, from, until int) *x509.Certificate {
		day := func(n int) time.Time { return time.Date(2026, 1, n, 0, 0, 0, 0, time.UTC) }
		return &x509.Certificate{PermittedDNSDomains: []string{domain}, NotBefore: day(from), NotAfter: day(until)}
	}
	current := certificate("pay.example.com", 10, 20)
	for _, test := range []struct {
		name   string
		signed *x509.Certificate
		want   bool
	}{
		{"the same", current, false},
		{"renewal", certificate("pay.example.com", 11, 21), true},
		{"older response", certificate("pay.example.com", 9, 19), false},
		{"new limits that expire sooner", certificate("api.pay.example.com", 11, 15), true},
		{"older limits that expire later", certificate("example.com", 9, 30), false},
	} {
		if got := supersedes(test.signed, current); got != test.want {
			t.Errorf("%s: supersedes = %t, want %t", test.name, got, test.want)
		}
	}
}

func TestCheckReplacement(t *testing.T) {
	public := func(recovery, backup, escrow string) *kit.Public {
		return &kit.Public{RecoveryKey: []byte(recovery), BackupRecipient: backup, EscrowKey: []byte(escrow)}
	}
	current, next := public("recovery 1", "backup 1", "escrow 1"), public("recovery 2", "backup 2", "escrow 2")
	recorded, err := current.Record()
	if err != nil {
		t.Fatal(err)
	}
	access := &wire.RestoreAccess{
		AdminKeys:        []string{current.RecoveryKeySHA256(), next.RecoveryKeySHA256()},
		BackupRecipients: []string{current.BackupRecipient, next.BackupRecipient},
	}
	if err := checkReplacement(&recorded, next, access); err != nil {
		t.Errorf("a kit with access: %v", err)
	}
	for _, test := range []struct {
		name string
		kit  *kit.Public
		want string
	}{
		{"another escrow key", public("recovery 1", "backup 1", "escrow 3"), "forged"},
		{"no admin", public("recovery 3", "backup 2", "escrow 3"), "no admin of all keys"},
		{"no recipient", public("recovery 2", "backup 3", "escrow 3"), "lacks its recipient"},
	} {
		if err := checkReplacement(&recorded, test.kit, access); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: error = %v, want %q", test.name, err, test.want)
		}
	}
}
