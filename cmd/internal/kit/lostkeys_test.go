package kit

import (
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestLostKeys(t *testing.T) {
	dealt := func(escrow []byte) *lifecycle.SharedVersion {
		return &lifecycle.SharedVersion{Provenance: lifecycle.Dealt, Escrow: escrow}
	}
	for name, test := range map[string]struct {
		purpose lifecycle.Purpose
		issuer  lifecycle.KeyID
		version lifecycle.Version
		lost    bool
	}{
		"distributed CA":      {purpose: lifecycle.ForCertificate, version: lifecycle.Version{State: lifecycle.Active}, lost: true},
		"shared, no escrow":   {purpose: lifecycle.ForSSH, version: lifecycle.Version{State: lifecycle.Active, Shared: dealt(nil)}, lost: true},
		"suspended":           {purpose: lifecycle.ForArtifact, version: lifecycle.Version{State: lifecycle.Suspended, SuspendedFrom: lifecycle.Active}, lost: true},
		"published":           {purpose: lifecycle.ForCode, version: lifecycle.Version{State: lifecycle.PreActivation, PublishedAt: 1}, lost: true},
		"escrowed":            {purpose: lifecycle.ForSSH, version: lifecycle.Version{State: lifecycle.Active, Shared: dealt([]byte("envelope"))}},
		"imported":            {purpose: lifecycle.ForSSH, version: lifecycle.Version{State: lifecycle.Active, Shared: &lifecycle.SharedVersion{Provenance: lifecycle.Imported}}},
		"deactivated":         {purpose: lifecycle.ForArtifact, version: lifecycle.Version{State: lifecycle.Deactivated}},
		"token":               {purpose: lifecycle.ForToken, version: lifecycle.Version{State: lifecycle.Active}},
		"code with an issuer": {purpose: lifecycle.ForCode, issuer: "corp", version: lifecycle.Version{State: lifecycle.Active}},
	} {
		l := newLostKeys()
		test.version.Key, test.version.Number = "k", 1
		if err := l.addRow(state.TableKeys, command.Marshal(lifecycle.Key{ID: "k", Purpose: test.purpose, Issuer: test.issuer})); err != nil {
			t.Fatal(err)
		}
		if err := l.addRow(state.TableVersions, command.Marshal(test.version)); err != nil {
			t.Fatal(err)
		}
		if named := strings.HasPrefix(strings.Join(l.failures, ""), "k version 1 "); named != test.lost {
			t.Errorf("%s: got the failures %q, want one: %t", name, l.failures, test.lost)
		}
	}
}

func TestFormerCAVersionIsLostWhileItsCertificatesAreValid(t *testing.T) {
	now := lifecycle.Instant(time.Now().UnixMilli())
	for lastExpiry, want := range map[lifecycle.Instant]int{now.Add(lifecycle.Day): 1, now.Add(-lifecycle.Day): 0} {
		l := newLostKeys()
		for _, row := range []struct {
			table state.Table
			value any
		}{
			{state.TableKeys, lifecycle.Key{ID: "corp", Purpose: lifecycle.ForCertificate}},
			{state.TableVersions, lifecycle.Version{Key: "corp", Number: 1, State: lifecycle.Deactivated}},
			{state.TableIssuers, lifecycle.Issuer{Name: "corp", Kind: lifecycle.IssuingIssuer}},
			{state.TableCACerts, lifecycle.CACert{Issuer: "corp", Version: 1, KID: "kid"}},
			{state.TableCertificates, lifecycle.Certificate{IssuerKID: "kid", State: lifecycle.CertIssued, NotAfter: now.Add(lifecycle.Day), ReplacedBy: &lifecycle.Serial{1}}},
			{state.TableCertificates, lifecycle.Certificate{IssuerKID: "kid", State: lifecycle.CertIssued, NotAfter: lastExpiry}},
		} {
			if err := l.addRow(row.table, command.Marshal(row.value)); err != nil {
				t.Fatal(err)
			}
		}
		if len(l.failures) != want {
			t.Errorf("certificates until %s: got the failures %q, want %d", lastExpiry, l.failures, want)
		}
	}
}

func TestFormerRootVersionIsLostWhileCertificatesBelowItAreValid(t *testing.T) {
	now := lifecycle.Instant(time.Now().UnixMilli())
	escrowed := &lifecycle.SharedVersion{Provenance: lifecycle.Dealt, Escrow: []byte("envelope")}
	for lastExpiry, want := range map[lifecycle.Instant]bool{now.Add(lifecycle.Day): true, now.Add(-lifecycle.Day): false} {
		l := newLostKeys()
		for _, row := range []struct {
			table state.Table
			value any
		}{
			{state.TableVersions, lifecycle.Version{Key: "corp", Number: 1, State: lifecycle.Deactivated, Shared: escrowed}},
			{state.TableVersions, lifecycle.Version{Key: "root", Number: 1, State: lifecycle.Deactivated}},
			{state.TableIssuers, lifecycle.Issuer{Name: "corp", Kind: lifecycle.IssuingIssuer}},
			{state.TableIssuers, lifecycle.Issuer{Name: "root", Kind: lifecycle.RootIssuer}},
			{state.TableCACerts, lifecycle.CACert{Issuer: "corp", Version: 1, KID: "corp-kid", ParentKID: "root-kid"}},
			{state.TableCACerts, lifecycle.CACert{Issuer: "root", Version: 1, KID: "root-kid", ParentKID: "root-kid"}},
			{state.TableTallies, lifecycle.CertTally{KID: "corp-kid", UnstoredUntil: lastExpiry}},
			{state.TableTallies, lifecycle.CertTally{KID: "root-kid", LastNotAfter: now.Add(1000 * lifecycle.Day)}},
		} {
			if err := l.addRow(row.table, command.Marshal(row.value)); err != nil {
				t.Fatal(err)
			}
		}
		if named := strings.HasPrefix(strings.Join(l.failures, ""), "root version 1 "); named != want {
			t.Errorf("certificates until %s: got the failures %q, want one: %t", lastExpiry, l.failures, want)
		}
	}
}

func TestFormerRootVersionIsLostForCertificatesFromBeforeAMove(t *testing.T) {
	now := lifecycle.Instant(time.Now().UnixMilli())
	movedAt := now.Add(-lifecycle.Day)
	oldCACert, leaf := lifecycle.Serial{1, 1}, lifecycle.Serial{1, 2}
	for issuedAt, want := range map[lifecycle.Instant]bool{movedAt.Add(-lifecycle.Hour): true, movedAt.Add(lifecycle.Hour): false} {
		l := newLostKeys()
		for _, row := range []struct {
			table state.Table
			value any
		}{
			{state.TableVersions, lifecycle.Version{Key: "root", Number: 1, State: lifecycle.Deactivated}},
			{state.TableIssuers, lifecycle.Issuer{Name: "corp", Kind: lifecycle.IssuingIssuer}},
			{state.TableIssuers, lifecycle.Issuer{Name: "root", Kind: lifecycle.RootIssuer}},
			{state.TableCACerts, lifecycle.CACert{Issuer: "corp", Version: 1, KID: "corp-kid", ParentKID: "new-root", BoundAt: movedAt,
				FormerBindings: []lifecycle.CABinding{{Serial: oldCACert[:]}}}},
			{state.TableCACerts, lifecycle.CACert{Issuer: "root", Version: 1, KID: "old-root", ParentKID: "old-root"}},
			{state.TableCACerts, lifecycle.CACert{Issuer: "root", Version: 2, KID: "new-root", ParentKID: "new-root"}},
			{state.TableTallies, lifecycle.CertTally{KID: "corp-kid", LastNotAfter: now.Add(lifecycle.Day)}},
			{state.TableCertificates, lifecycle.Certificate{Serial: oldCACert, IssuerKID: "old-root", Profile: lifecycle.ProfileCA, State: lifecycle.CertIssued}},
			{state.TableCertificates, lifecycle.Certificate{Serial: leaf, IssuerKID: "corp-kid", Profile: "server", State: lifecycle.CertIssued, IntentAt: issuedAt, NotAfter: now.Add(lifecycle.Day)}},
		} {
			if err := l.addRow(row.table, command.Marshal(row.value)); err != nil {
				t.Fatal(err)
			}
		}
		if named := strings.HasPrefix(strings.Join(l.failures, ""), "root version 1 "); named != want {
			t.Errorf("issued at %s: got the failures %q, want one: %t", issuedAt, l.failures, want)
		}
	}
}
