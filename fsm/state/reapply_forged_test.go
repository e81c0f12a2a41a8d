package state_test

import (
	"crypto/sha256"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// forged applies a withdrawal record that no entry produced.
func (f *fixture) forged(w lifecycle.Withdrawal) state.GroupOutcome {
	f.Helper()
	return f.ok(&command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{w}}).Groups[0]
}

func TestForgedWithdrawalsGrantNothing(t *testing.T) {
	t.Run("forced command", func(t *testing.T) {
		f := newFixture(t)
		terms := lifecycle.ProfileTerms{Usage: []string{"ssh-login"}, Keys: []string{"P-256"}, DefaultValidity: lifecycle.Day, MaxValidity: lifecycle.Day}
		f.ok(&command.SetProfile{Name: lifecycle.ProfileSSHLogin, Terms: terms})
		f.l.RequireSignatures(t)
		terms.CriticalOptions = &lifecycle.CriticalOptions{ForceCommand: "id"}
		f.forged(lifecycle.Withdrawal{Kind: lifecycle.ProfileNarrowed, Name: lifecycle.ProfileSSHLogin, Remaining: &lifecycle.Remaining{Profile: &terms}})
		if got := f.l.View().Profile(lifecycle.ProfileSSHLogin); !got.Disabled() || got.Options().ForceCommand != "" {
			t.Errorf("got %+v, want a disabled profile", got.ProfileTerms)
		}
	})
	t.Run("token issuer", func(t *testing.T) {
		f := newFixture(t).prepared(1)
		f.l.RequireSignatures(t)
		limit := policy()
		limit.Issuer, limit.Strict = "https://127.0.0.1/other", true
		g := f.forged(lifecycle.Withdrawal{Kind: lifecycle.PolicyNarrowed, Key: ci, Remaining: &lifecycle.Remaining{Policy: &limit}})
		if got := f.l.View().Key(ci).Policy; got.Issuer != "" || !got.Strict || !g.NeedsReview() {
			t.Errorf("got %+v and %+v, want a strict policy without an issuer, and a review", got, g)
		}
	})
	t.Run("end of a suspension", func(t *testing.T) {
		f := newFixture(t).active(1)
		f.ok(&command.SuspendVersion{Key: ci, Version: 1})
		f.l.RequireSignatures(t)
		for _, kind := range []lifecycle.WithdrawalKind{lifecycle.VersionDeactivated, lifecycle.VersionRevoked} {
			f.forged(lifecycle.Withdrawal{Kind: kind, Key: ci, Version: 1, Reason: lifecycle.Superseded})
			f.state(1, lifecycle.Suspended)
		}
	})
	t.Run("revocation in the future", func(t *testing.T) {
		p := newPKI(t)
		p.l.RequireSignatures(t)
		future := p.now().Add(1000 * lifecycle.Day)
		if o := p.l.Do(t, &command.RecordLostVersions{At: future}); o.Code != state.SignatureRequired {
			t.Errorf("a recovery time outside a recovery: got %q", o.Code)
		}
		id := lifecycle.UntrackedID{KID: p.kid(corp, 1, 0), Serial: "02"}
		p.forged(lifecycle.Withdrawal{Kind: lifecycle.CertificateRevoked, At: future, RevokedAt: future, Reason: lifecycle.Superseded,
			Certificate: &lifecycle.WithdrawnCertificate{ID: id}})
		if r, err := p.l.View().Untracked(id); err != nil || r.At > p.now() {
			t.Errorf("got %+v, %v; want a revocation that is in effect", r, err)
		}
	})
	t.Run("other subject for a revocation", func(t *testing.T) {
		p := newPKI(t)
		p.l.RequireSignatures(t)
		other := sha256.Sum256([]byte("other"))
		for serial, reason := range map[lifecycle.RawSerial]lifecycle.Reason{"02": lifecycle.CertificateHold, "03": lifecycle.Superseded} {
			id := lifecycle.UntrackedID{KID: p.kid(corp, 1, 0), Serial: serial}
			p.ok(&command.RevokeCertificates{Untracked: []command.UntrackedItem{{ID: id, Reason: reason, SSHKeyID: []byte("stolen")}}})
			p.forged(lifecycle.Withdrawal{Kind: lifecycle.CertificateRevoked, Reason: lifecycle.Superseded,
				Certificate: &lifecycle.WithdrawnCertificate{ID: id, KeyHash: other[:], SSHKeyID: []byte("other")}})
			if r, err := p.l.View().Untracked(id); err != nil || string(r.SSHKeyID) != "stolen" {
				t.Errorf("after %s: got %+v, %v; want the original key ID", reason, r, err)
			}
		}
	})
}

func TestWithdrawalsKeepLastSigningAdmin(t *testing.T) {
	f := newFixture(t)
	f.ok(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "keyless", Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}})
	f.l.RequireSignatures(t)
	for _, kind := range []lifecycle.WithdrawalKind{lifecycle.PrincipalNarrowed, lifecycle.PrincipalRevoked} {
		if g := f.forged(lifecycle.Withdrawal{Kind: kind, Name: ledgertest.Admin, Remaining: &lifecycle.Remaining{}}); !g.NeedsReview() {
			t.Errorf("%s: got %+v, want a review", kind, g)
		}
		if o := f.l.Signed(t, &command.SetSettings{Settings: f.l.View().Cluster().Settings}); !o.OK() {
			t.Errorf("after %s, the admin cannot sign: %v", kind, o.Err())
		}
	}
}

func TestWithdrawalKeepsLastAdminsUsableKey(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format7)
	f.ok(withCertificate("ops", lifecycle.Admin, "*"))
	admin := replace(withCertificate(ledgertest.Admin, lifecycle.Admin, "*"))
	admin.Principal.Certs = []string{ledgertest.KeyHash(ledgertest.PrincipalKey("laptop"))}
	f.ok(admin)
	f.reportCredential("ops")
	ops := replace(withCertificate("ops", lifecycle.Admin, "*"))
	onlyBlocked := &lifecycle.Remaining{Grants: ops.Principal.Grants, Certs: ops.Principal.Certs}
	ops.Principal.Certs = append(ops.Principal.Certs, ledgertest.KeyHash(ledgertest.PrincipalKey("spare")))
	f.l.Must(t, ops)
	f.ok(&command.RaiseFormat{Format: command.Format8})
	f.l.RequireSignatures(t)
	f.ok(&command.RevokePrincipal{Name: ledgertest.Admin})
	if g := f.forged(lifecycle.Withdrawal{Kind: lifecycle.PrincipalNarrowed, Name: "ops", Remaining: onlyBlocked}); !g.NeedsReview() {
		t.Errorf("got %+v, want a review", g)
	}
}
