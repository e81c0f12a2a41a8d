package api

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestLostRecordWarnings(t *testing.T) {
	c := newPKICluster(t)
	expect := func(filter string, want bool) {
		t.Helper()
		got := get[wire.List[wire.Certificate]](t, c.ask("admin", "GET", wire.PathCertificates+"?"+filter, nil)).Warnings
		if strings.Contains(strings.Join(got, "\n"), "chancery cert revoke FILE") != want {
			t.Errorf("%s: warnings = %q, want one about lost records: %t", filter, got, want)
		}
	}
	expect("principal=signer", false)
	c.ledger.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Base: c.ledger.View().Position().Index})
	expect("principal=signer", true)
	for _, filter := range []string{"issuer=corp", "state=good", "state=current", "state=late"} {
		expect(filter, true)
	}
	calendar := get[wire.Calendar](t, c.ask("admin", "GET", wire.PathCalendar, nil))
	if !strings.Contains(strings.Join(calendar.Warnings, "\n"), "records were lost") {
		t.Errorf("calendar: warnings = %q, want one about lost records", calendar.Warnings)
	}

	v := c.ledger.View()
	var op wire.Operation
	c.api.describeLiveCertificates(&op, v, "signer")
	if !op.LiveCertificates.Incomplete || len(op.Warnings) == 0 {
		t.Errorf("revoking a principal: count %+v, warnings %q", op.LiveCertificates, op.Warnings)
	}

	recovery, expiry := v.Cluster().Recovery, v.CACerts("root")[0].NotAfter
	for name, tc := range map[string]struct {
		key  *lifecycle.Key
		now  lifecycle.Instant
		want bool
	}{
		"valid root":    {v.Key("corp"), expiry, true},
		"expired chain": {v.Key("corp"), expiry.Add(lifecycle.Day), false},
		"SSH CA":        {&lifecycle.Key{Purpose: lifecycle.ForSSH}, expiry.Add(lifecycle.Day), true},
		"newer CA":      {&lifecycle.Key{ID: "corp", Created: recovery.Began}, expiry, false},
	} {
		if got := (health.Cluster{View: v, Now: tc.now}).MayHaveLostRecords(tc.key); got != tc.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestDerivedCountReportsMissingRecords(t *testing.T) {
	newRestoredCluster := func(t *testing.T) *pkiCluster {
		c := newPKICluster(t)
		c.ledger.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Base: c.ledger.View().Position().Index})
		return c
	}
	for name, tc := range map[string]struct {
		newCluster func(*testing.T) *pkiCluster
		incomplete bool
	}{
		"all stored": {newPKICluster, false},
		"unstored":   {newUnstoredCluster, true},
		"restored":   {newRestoredCluster, true},
	} {
		t.Run(name, func(t *testing.T) {
			c := tc.newCluster(t)
			c.ledger.Must(t, &command.RaiseFormat{Format: command.MaxFormat})
			get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevokePrincipal, "signer"), struct{}{}))
			request := wire.RevokeSources{Sources: []lifecycle.Source{lifecycle.FromPrincipal.Of("signer")}}
			op := get[wire.Operation](t, c.ask("admin", "POST", wire.PathRevokeSources, request))
			warned := strings.Contains(strings.Join(op.Warnings, "\n"), "are not included")
			if op.Derived.Certificates.Incomplete != tc.incomplete || warned != tc.incomplete {
				t.Errorf("count %+v, warnings %q; want incomplete: %t", op.Derived.Certificates, op.Warnings, tc.incomplete)
			}
		})
	}
}
