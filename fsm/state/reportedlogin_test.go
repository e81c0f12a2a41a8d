package state_test

import (
	"crypto/x509"
	"encoding/hex"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

func loginHash(f form) string { return hex.EncodeToString(hash32(f.spki)) }

// giveLogin makes a new certificate the only credential of a principal.
func (p *pki) giveLogin(name string) form {
	p.Helper()
	f, old := p.issued(name+".test", "web-01"), p.l.View().Principal(name)
	p.ok(&command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: name, Kind: old.Kind, Grants: old.Grants, Certs: []string{loginHash(f)}}})
	return f
}

func (p *pki) wantBlocked(name string, f form, want bool) {
	p.Helper()
	v := p.l.View()
	if got := v.KeyBlocked(v.Principal(name), lifecycle.ClientCertSource(loginHash(f))); got != want {
		p.Errorf("the key of %s is blocked: %t, want %t", name, got, want)
	}
}

func TestReportedLoginCertificate(t *testing.T) {
	for reason, blocks := range map[lifecycle.Reason]bool{lifecycle.KeyCompromise: true, lifecycle.CACompromise: false, lifecycle.Superseded: false} {
		t.Run(string(reason), func(t *testing.T) {
			p := newPKI(t)
			f := p.giveLogin("web-01")
			own := p.l.Command(p.token("own-token", "web-01"))
			own.Header.Actor, own.Header.Source = "web-01", lifecycle.ClientCertSource(loginHash(f))
			if o := p.propose(own); !o.OK() {
				t.Fatal(o.Err())
			}
			p.ok(p.token("unrelated", "web-01"))
			admitted := lifecycle.Admission{Index: p.l.View().Position().Index}

			o := p.ok(revokeCert(reason, f.serial))
			p.wantBlocked("web-01", f, blocks)
			v := p.l.View()
			if fenced := v.Fence(o.Index) != nil; fenced != blocks || v.Admits("web-01", admitted) == blocks {
				t.Errorf("fenced = %t, and a request under way continues: %t", fenced, v.Admits("web-01", admitted))
			}
			if revoked := v.Token("own-token").RevokedAt != 0; revoked != blocks || v.Token("unrelated").RevokedAt != 0 {
				t.Errorf("tokens = %+v, %+v", v.Token("own-token"), v.Token("unrelated"))
			}

			// Writing the principal again does not lift the block.
			p.ok(replace(person("web-01", loginHash(f))))
			p.wantBlocked("web-01", f, blocks)
		})
	}
}

func TestReportOfUntrackedLoginCertificateNeedsClusterScope(t *testing.T) {
	for scope, blocks := range map[lifecycle.CompromiseScope]bool{lifecycle.ScopeIssuer: false, lifecycle.ScopeCluster: true} {
		p := newPKI(t)
		f := p.leafForm("outside.test")
		p.ok(person("dana", loginHash(f)))
		id := lifecycle.UntrackedID{KID: p.l.View().CACerts(corp)[0].KID, Serial: "07"}
		p.ok(&command.RevokeCertificates{Untracked: []command.UntrackedItem{{ID: id, Reason: lifecycle.KeyCompromise, SPKIHash: hash32(f.spki), Scope: scope}}})
		p.wantBlocked("dana", f, blocks)
	}
}

func TestReportedLoginOfLastAdmin(t *testing.T) {
	p := newPKI(t)
	f := p.giveLogin(ledgertest.Admin)
	// This token would end with the key, so it is no way back in.
	lasting := p.token("own-token", ledgertest.Admin)
	lasting.ExpiresAt = p.now().Add(30 * lifecycle.Day)
	cmd := p.l.Command(lasting)
	cmd.Header.Source = lifecycle.ClientCertSource(loginHash(f))
	if o := p.propose(cmd); !o.OK() {
		t.Fatal(o.Err())
	}

	p.ok(revokeCert(lifecycle.KeyCompromise, f.serial))
	p.wantBlocked(ledgertest.Admin, f, false)
	if found := p.l.View().RegisteredReportedKeys(); len(found) != 1 || !found[0].LastAdmin {
		t.Errorf("status would report %+v", found)
	}

	second := approver("second", ed25519Key("second"))
	second.Principal.Grants = []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}
	p.ok(second)
	p.wantBlocked(ledgertest.Admin, f, true)
	p.no(state.IllegalTransition, &command.RevokePrincipal{Name: "second"})
}

func TestLastingTokenReplacesLoginOfLastAdmin(t *testing.T) {
	p := newPKI(t)
	f := p.giveLogin(ledgertest.Admin)
	p.ok(revokeCert(lifecycle.KeyCompromise, f.serial))
	p.wantBlocked(ledgertest.Admin, f, false)
	lasting := p.token("rescue-token", ledgertest.Admin)
	lasting.ExpiresAt = p.now().Add(30 * lifecycle.Day)
	p.ok(lasting)
	p.wantBlocked(ledgertest.Admin, f, true)
}

// reportSignerOfRecovery reports the only admin's certificate, whose key has signed an unconfirmed recovery.
func reportSignerOfRecovery(t *testing.T) (*pki, form) {
	t.Helper()
	p, key := newPKI(t), ledgertest.PrincipalKey(ledgertest.Admin)
	f := p.leafForm("admin.test")
	spki, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	f.spki = spki
	p.announce(p.item(f, "web-01"))
	p.each(p.record(f), state.OK)
	admin := p.l.View().Principal(ledgertest.Admin)
	p.ok(replace(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: admin.Name, Kind: admin.Kind, Grants: admin.Grants, Certs: []string{loginHash(f)}}}))

	v := p.l.View()
	begin := &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Base: v.Position().Index - 1, Held: true, SPKI: spki}
	begin.Statement = begin.StatementFor(v.Cluster().ID, p.nodes[0], "2026-01-02T12:00:00Z")
	if begin.Signature, err = sshsign.SignWith(key, command.EpochNamespace, []byte(begin.Statement)); err != nil {
		t.Fatal(err)
	}
	o := p.ok(begin)
	p.fenced(o.Index)
	p.settled(o.Index)
	p.ok(revokeCert(lifecycle.KeyCompromise, f.serial))
	return p, f
}

func TestConfirmingRecoveryKeepsLoginOfLastAdmin(t *testing.T) {
	p, f := reportSignerOfRecovery(t)
	p.ok(&command.ConfirmRecovery{Epoch: 2, Comment: "reviewed"})
	p.wantBlocked(ledgertest.Admin, f, false)
}

func TestBlockedSignerOfRecoveryIsNoFallbackAdmin(t *testing.T) {
	p, _ := reportSignerOfRecovery(t)
	second := approver("second", ed25519Key("second"))
	second.Principal.Grants = []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}
	p.ok(second)
	p.no(state.IllegalTransition, &command.RevokePrincipal{Name: "second"})
}

func TestReportedLoginSurvivesRestore(t *testing.T) {
	live, restored := newPKI(t), newPKI(t)
	f := live.giveLogin("web-02")
	restored.ok(replace(person("web-02", loginHash(f))))
	live.ok(revokeCert(lifecycle.KeyCompromise, f.serial))
	restored.reapplyAllFrom(live.fixture)
	restored.wantBlocked("web-02", f, true)
}

func TestEarlierLoginReportAppliesFromFormat10(t *testing.T) {
	p := newPKIWithFormat(t, command.Format9)
	stolen, other := p.giveLogin("web-01"), p.giveLogin("web-02")
	p.ok(revokeCert(lifecycle.KeyCompromise, stolen.serial))
	p.ok(revokeCert(lifecycle.CACompromise, other.serial))
	p.wantBlocked("web-01", stolen, false)
	want := []state.ReportedKey{{Holder: "principal:web-01", Key: lifecycle.ClientCertSource(loginHash(stolen))}}
	if got, err := p.l.View().EarlierReportedLogins(); err != nil || !slices.Equal(got, want) {
		t.Errorf("status would report %+v, %v", got, err)
	}
	p.ok(&command.RaiseFormat{Format: command.Format10})
	p.wantBlocked("web-01", stolen, true)
	p.wantBlocked("web-02", other, false)
}

func TestKeyCompromiseFollowsCACompromise(t *testing.T) {
	p := newPKI(t)
	f := p.giveLogin("web-01")
	p.ok(revokeCert(lifecycle.CACompromise, f.serial))
	if why, err := p.l.View().Compromised(hash32(f.spki)); why != "" || err != nil {
		t.Errorf("a report about the issuer has blocked the key: %s, %v", why, err)
	}
	p.ok(revokeCert(lifecycle.KeyCompromise, f.serial))
	p.wantBlocked("web-01", f, true)
	p.refused(state.KeyCompromised, p.again(f, "web-01"))
}

func TestRestoreKeepsCACompromiseApartFromKeyCompromise(t *testing.T) {
	live, restored := newPKI(t), newPKI(t)
	f := live.giveLogin("web-02")
	restored.ok(replace(person("web-02", loginHash(f))))
	live.ok(revokeCert(lifecycle.CACompromise, f.serial))
	restored.reapplyAllFrom(live.fixture)
	if why, err := restored.l.View().Compromised(hash32(f.spki)); why != "" || err != nil {
		t.Errorf("a report about the issuer has blocked the key: %s, %v", why, err)
	}
	live.ok(revokeCert(lifecycle.KeyCompromise, f.serial))
	restored.reapplyAllFrom(live.fixture)
	restored.wantBlocked("web-02", f, true)
}
