package authority_test

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// journalFailures are the two ways in which a record is lost.
var journalFailures = map[string]func(*recorder){
	"write": func(r *recorder) { r.fail = errDisk },
	"sync":  func(r *recorder) { r.failSync = errDisk },
}

func errOf(_ authority.Result, err error) error { return err }

// TestEmergenciesWithoutJournal requires a case for every Emergency row.
func TestEmergenciesWithoutJournal(t *testing.T) {
	for failure, fail := range journalFailures {
		t.Run(failure, func(t *testing.T) {
			f := build(t)
			for _, key := range []string{"ci-1", "ci-2", "ci-3", "ci-4"} {
				f.create(key)
			}
			f.knows(idptest.New(t))
			token, _, err := f.service.CreateToken(ctx, as("admin"), "op", "", 0)
			if err != nil {
				t.Fatal(err)
			}
			pki, _ := buildPKI(t)
			ca := authority.New(authority.Config{Ledger: pki.Ledger, Audit: f.audit, Clock: pki.Ledger.Clock().Now, Logger: slog.New(slog.DiscardHandler)})
			one, another := pki.Issue(0, "a.test").Serial(), pki.Issue(0, "b.test").Serial()

			fail(f.audit)
			f.full = true
			s := f.service
			results := map[string]error{
				"key.revoke":       errOf(s.Revoke(ctx, as("op"), authority.RevokeSpec{Key: "ci-1", Reason: "superseded"})),
				"key.suspend":      errOf(s.SuspendVersion(ctx, as("op"), authority.VersionSpec{Key: "ci-2"})),
				"key.deactivate":   errOf(s.DeactivateVersion(ctx, as("op"), authority.VersionSpec{Key: "ci-3"})),
				"key.replace":      errOf(s.Replace(ctx, as("op"), leak("ci-4"))),
				"token.revoke":     errOf(s.RevokeToken(ctx, as("op"), token.Outcome.Subject)),
				"source.revoke":    errOf(s.RevokeSources(ctx, as("admin"), []lifecycle.Source{lifecycle.FromToken.Of(token.Outcome.Subject)})),
				"principal.revoke": errOf(s.RevokePrincipal(ctx, as("admin"), "op")),
				"idp.remove":       errOf(s.RemoveIDP(ctx, as("admin"), "github")),
				"node.quarantine":  errOf(s.QuarantineNode(ctx, as("admin"), "node2", "stolen", false)),
				"cert.revoke-one":  errOf(ca.RevokeCertificates(ctx, as("op"), "corp", []command.RevokeItem{{Serial: one, Reason: lifecycle.Superseded}})),
				"cert.revoke": errOf(ca.RevokeSelection(ctx, as("op"), authority.CertificateSelection{Issuer: "corp", Serials: []lifecycle.Serial{another}},
					authority.CertRevocationSpec{Reason: lifecycle.Superseded})),
				"node.remove": nil, // it needs its record: see TestRestoringTrustNeedsJournal
			}
			for _, row := range access.Table {
				if err, tested := results[row.Route]; tested != row.Emergency {
					t.Errorf("route %q: Emergency = %v, but has a case here = %v", row.Route, row.Emergency, tested)
				} else if err != nil {
					t.Errorf("%s: %v", row.Route, err)
				}
			}
		})
	}
}

// TestRestoringTrustNeedsJournal covers the requests to emergency routes that do more than withdraw trust.
func TestRestoringTrustNeedsJournal(t *testing.T) {
	for failure, fail := range journalFailures {
		t.Run(failure, func(t *testing.T) {
			f := build(t)
			f.suspended("ci")
			f.governed()
			s := f.service
			if _, err := s.QuarantineNode(ctx, as("admin"), "node2", "stolen", false); err != nil {
				t.Fatal(err)
			}
			glass := as("admin")
			glass.BreakGlass = "her laptop was stolen"
			fail(f.audit)
			before := f.ledger.View().Position().Index
			for name, err := range map[string]error{
				"release a node":                 errOf(s.QuarantineNode(ctx, as("admin"), "node2", "found", true)),
				"deactivate a suspended version": errOf(s.DeactivateVersion(ctx, as("op"), authority.VersionSpec{Key: "ci", Version: 1})),
				"supersede a suspended version":  errOf(s.Revoke(ctx, as("op"), authority.RevokeSpec{Key: "ci", Reason: "superseded"})),
				"replace it as superseded":       errOf(s.Replace(ctx, as("op"), authority.ReplaceSpec{Key: "ci", Reason: "superseded"})),
				"revoke a needed approver":       errOf(s.RevokePrincipal(ctx, glass, "ann")),
			} {
				if !errors.Is(err, authority.ErrAudit) {
					t.Errorf("%s = %v, want ErrAudit", name, err)
				}
			}
			if now := f.ledger.View().Position().Index; now != before {
				t.Errorf("index %d became %d", before, now)
			}
		})
	}

	f := build(t)
	f.audit.fail = errDisk
	before := f.ledger.View().Position().Index
	for name, err := range map[string]error{
		"drain":  errOf(f.service.DrainNode(ctx, as("admin"), "node2", "upgrade", lifecycle.Hour)), // it can shorten an earlier drain
		"remove": errOf(f.service.RemoveNode(ctx, as("admin"), authority.RemoveSpec{Node: "node2", Reason: "retired", Patience: time.Millisecond})),
	} {
		if !errors.Is(err, authority.ErrAudit) {
			t.Errorf("%s = %v, want ErrAudit", name, err)
		}
	}
	if now := f.ledger.View().Position().Index; now != before || len(f.members.calls) != 0 {
		t.Errorf("something was done: index %d to %d, %v", before, now, f.members.calls)
	}
}

func TestRestoringTrustSparesDiskReserve(t *testing.T) {
	f := build(t)
	if _, err := f.service.QuarantineNode(ctx, as("admin"), "node2", "stolen", false); err != nil {
		t.Fatal(err)
	}
	f.full = true
	if _, err := f.service.QuarantineNode(ctx, as("admin"), "node2", "found", true); !errors.Is(err, authority.ErrFull) {
		t.Errorf("release a node = %v, want ErrFull", err)
	}
}
