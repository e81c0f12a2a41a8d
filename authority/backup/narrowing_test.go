package backup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// narrowing is a change after a backup, and what must hold after the restore.
type narrowing struct {
	name          string
	before, after []command.Body
	holds         func(*state.View) bool
	reported      bool
}

func narrowings(v *state.View) []narrowing {
	type bodies = []command.Body
	const corp, account = lifecycle.KeyID("corp"), "account-1"
	profile := func(name string, logins ...string) *command.SetProfile {
		terms := pki.Builtin(lifecycle.ProfileSSHLogin).Terms
		terms.Names = []lifecycle.NameRule{{Requester: "web", Logins: logins}}
		return &command.SetProfile{Name: name, Terms: terms}
	}
	logins := func(want ...string) func(*state.View) bool {
		return func(v *state.View) bool { return slices.Equal(v.Profile("ops").Names[0].Logins, want) }
	}
	shorter := pki.Builtin("server").Terms
	shorter.MaxValidity = shorter.DefaultValidity
	longer := pki.Builtin(lifecycle.ProfileSSHLogin).Terms
	longer.MaxValidity *= 2
	web := func(replace bool, keys, cert string) *command.AddPrincipal {
		return &command.AddPrincipal{Replace: replace, Principal: command.PrincipalRecord{Name: "web", Kind: lifecycle.Service,
			Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: keys}}, Certs: []string{strings.Repeat(cert, 64)}}}
	}
	admin := func(cert string) *command.AddPrincipal {
		p := v.Principal(ledgertest.Admin)
		return &command.AddPrincipal{Replace: true, Principal: command.PrincipalRecord{Name: p.Name, Kind: p.Kind, Grants: p.Grants, Certs: []string{strings.Repeat(cert, 64)}}}
	}
	callers := func(names ...string) *command.SetPolicy {
		policy := v.Key(corp).Policy
		policy.AllowedCallers = names
		return &command.SetPolicy{Key: corp, Policy: policy}
	}
	allows := func(want ...string) func(*state.View) bool {
		return func(v *state.View) bool { return slices.Equal(v.Key(corp).Policy.AllowedCallers, want) }
	}
	acme := func(profiles ...string) *command.SetIssuer {
		terms := v.Issuer(corp).IssuerTerms
		terms.ACME = profiles
		return &command.SetIssuer{Issuer: corp, Terms: terms}
	}
	provider := func(replace bool, audience string, kids ...string) *command.AddIDP {
		c := &command.AddIDP{Replace: replace, Name: "ci", Issuer: "https://127.0.0.1", Audience: audience, Source: lifecycle.FixedKeys}
		for _, kid := range kids {
			c.Keys = append(c.Keys, lifecycle.IDPKey{KID: kid, SPKI: []byte(kid)})
		}
		return c
	}
	withAccount := bodies{web(false, "*", "a"), acme("server"), &command.AddAccount{ID: account, Principal: "web", Issuer: corp, SPKI: []byte("old")}}
	authorization := func(status lifecycle.NameStatus) command.Body {
		return &command.RecordAuthorization{Account: account, Result: lifecycle.Authorization{
			ID: make([]byte, lifecycle.AuthorizationIDBytes), Name: "a.test", Status: status, Until: v.Clock().Add(lifecycle.Hour)}}
	}
	deactivated := func(v *state.View) bool {
		all := v.Token(account).Account.Authorizations
		return len(all) == 1 && all[0].Status == lifecycle.NameGivenUp
	}
	node := v.Nodes()[1].ID
	quarantine := &command.SetNodeStatus{ID: node, Status: lifecycle.Quarantined}
	signs := func(v *state.View) bool { return v.Node(node).Signs() }
	return []narrowing{
		{"login removed", bodies{profile("ops", "root", "deploy")}, bodies{profile("ops", "deploy")}, logins("deploy"), false},
		{"login replaced", bodies{profile("ops", "root")}, bodies{profile("ops", "deploy")}, logins(), true},
		{"login added", bodies{profile("ops", "deploy")}, bodies{profile("ops", "deploy", "root")}, logins("deploy"), false},
		{"profile created", nil, bodies{profile("ops", "root")}, func(v *state.View) bool { return v.Profile("ops") == nil }, false},
		{"profile dropped", bodies{profile("ops", "root")}, bodies{&command.DropProfile{Name: "ops"}},
			func(v *state.View) bool { return v.Profile("ops") == nil }, false},
		{"built-in profile narrowed", nil, bodies{&command.SetProfile{Name: "server", Terms: shorter}},
			func(v *state.View) bool { return v.Profile("server") != nil }, false},
		{"built-in profile widened", nil, bodies{&command.SetProfile{Name: "ssh-login", Terms: longer}},
			func(v *state.View) bool { return v.Profile("ssh-login") == nil }, true},
		{"built-in profile's rules replaced", nil, bodies{profile("ssh-login", "root")},
			func(v *state.View) bool { return len(v.Profile("ssh-login").Names) == 0 }, true},
		{"override dropped", bodies{&command.SetProfile{Name: "server", Terms: shorter}}, bodies{&command.DropProfile{Name: "server"}},
			func(v *state.View) bool { return v.Profile("server") != nil }, true},
		{"role narrowed", bodies{web(false, "*", "a")}, bodies{web(true, "ci-*", "a")},
			func(v *state.View) bool {
				return v.Principal("web").SignsWith("ci-1") && !v.Principal("web").SignsWith(corp)
			}, false},
		{"role and credential replaced", bodies{web(false, "ci", "a")}, bodies{web(true, "corp", "b")},
			func(v *state.View) bool { return len(v.Principal("web").Grants)+len(v.Principal("web").Certs) == 0 }, false},
		{"last admin's credential replaced", bodies{admin("a")}, bodies{admin("b")},
			func(v *state.View) bool {
				return slices.Equal(v.Principal(ledgertest.Admin).Certs, admin("a").Principal.Certs)
			}, true},
		{"callers restricted", nil, bodies{callers("web")}, allows("web"), false},
		{"callers replaced", bodies{callers("web")}, bodies{callers("db")}, allows("web"), true},
		{"ACME profile replaced", bodies{acme("server")}, bodies{acme("client")},
			func(v *state.View) bool { return len(v.Issuer(corp).ACME) == 0 }, false},
		{"provider key replaced", bodies{provider(false, "a", "1", "2")}, bodies{provider(true, "a", "2", "3")},
			func(v *state.View) bool { return len(v.IDP("ci").Keys) == 1 && v.IDP("ci").Keys[0].KID == "2" }, false},
		{"provider audience replaced", bodies{provider(false, "a", "1")}, bodies{provider(true, "b", "1")},
			func(v *state.View) bool { return v.IDP("ci").Audience == "a" }, true},
		{"provider removed", bodies{provider(false, "a", "1")}, bodies{&command.RemoveIDP{Name: "ci"}},
			func(v *state.View) bool { return v.IDP("ci") == nil }, false},
		{"account rekeyed", withAccount, bodies{&command.ChangeAccount{ID: account, SPKI: []byte("new")}},
			func(v *state.View) bool { return v.Token(account).RevokedAt != 0 }, false},
		{"account contact changed", withAccount, bodies{&command.ChangeAccount{ID: account, SPKI: []byte("old"), Contact: []string{"mailto:a@a.test"}}},
			func(v *state.View) bool { return v.Token(account).RevokedAt == 0 }, false},
		{"authorization deactivated", append(withAccount, authorization(lifecycle.NameProved)), bodies{authorization(lifecycle.NameGivenUp)}, deactivated, false},
		{"authorization without a proof deactivated", withAccount, bodies{authorization(lifecycle.NameGivenUp)}, deactivated, false},
		{"node quarantined", nil, bodies{quarantine}, signs, true},
		{"non-signing node quarantined", bodies{&command.SetNodeRoles{ID: node, Voter: true}}, bodies{quarantine},
			func(v *state.View) bool { return v.Node(node).Status == lifecycle.Member }, true},
		{"node readmitted", nil, bodies{quarantine, &command.SetNodeStatus{ID: node, Status: lifecycle.Member}}, signs, false},
	}
}

// format5Narrowings restrict the profile fields that older formats lack.
func format5Narrowings() []narrowing {
	type bodies = []command.Body
	subCA := func(pathLen int, domain string, subject ...string) *command.SetProfile {
		terms := pki.Builtin("client").Terms
		terms.Names = []lifecycle.NameRule{{Requester: "*", Subject: subject, Variables: true}}
		terms.CA = &lifecycle.SubordinateCA{PathLen: pathLen, Names: lifecycle.NameConstraints{PermittedDNS: []string{domain}}}
		return &command.SetProfile{Name: "mesh", Terms: terms}
	}
	narrowCA := subCA(0, "mesh.a.test", "O={requester}")
	free := &command.SetProfile{Name: "ops", Terms: pki.Builtin(lifecycle.ProfileSSHLogin).Terms}
	forced := new(*free)
	forced.Terms.CriticalOptions = &lifecycle.CriticalOptions{ForceCommand: "backup"}
	restored := func(c *command.SetProfile) func(*state.View) bool {
		return func(v *state.View) bool {
			return [32]byte(v.Profile(c.Name).Hash) == command.ProfileHash(c.Name, &c.Terms)
		}
	}
	return []narrowing{
		{"CA profile narrowed", bodies{subCA(1, "a.test", "O={requester}", "O=admins")}, bodies{narrowCA}, restored(narrowCA), false},
		{"command forced", bodies{free}, bodies{forced}, restored(forced), false},
	}
}

// run returns the backup and the JSON of the records that follow it.
func (n narrowing) run(t testing.TB, p *pkitest.PKI) (backup *state.View, records []byte) {
	t.Helper()
	l := ledgertest.New(t, ledgertest.WithNode(p.Nodes[0]), ledgertest.WithClock(p.Ledger.Clock()), ledgertest.WithState(p.Ledger.Rows()))
	for _, body := range n.before {
		l.Must(t, body)
	}
	backup = l.View()
	for _, body := range n.after {
		l.Must(t, body)
	}
	f, _, err := collect(l.View(), backup.Position().LogSize, readBytes)
	if err != nil {
		t.Fatal(err)
	}
	if records, err = json.Marshal(f.records); err != nil {
		t.Fatal(err)
	}
	var decoded []lifecycle.Withdrawal
	if err := json.Unmarshal(records, &decoded); err != nil || !bytes.Equal(command.Marshal(decoded), command.Marshal(f.records)) {
		t.Fatalf("records do not survive JSON: %s, %v", records, err)
	}
	return backup, records
}

func decodeEvidence(v *state.View, text []byte, signer lifecycle.NodeID) (*Evidence, error) {
	var records []lifecycle.Withdrawal
	if err := json.Unmarshal(text, &records); err != nil {
		return nil, err
	}
	e := new(Evidence)
	return e, e.AddRecords(v, records, "file", signer)
}

func TestRestoreNarrowsAndNeverGrants(t *testing.T) {
	for _, format := range []uint64{command.Format4, command.Format5} {
		p := pkitest.NewPKIWithFormat(t, format, 2)
		cases := narrowings(p.Ledger.View())
		if format == command.Format5 {
			cases = append(cases, format5Narrowings()...)
		}
		for _, n := range cases {
			t.Run(fmt.Sprintf("format %d/%s", format, n.name), func(t *testing.T) {
				backup, records := n.run(t, p)
				e, err := decodeEvidence(backup, records, p.Nodes[0])
				if err != nil {
					t.Fatal(err)
				}
				plan, v := restoreOn(t, e, backup)
				if !n.holds(v) || (len(plan.Manual) > 0) != n.reported {
					t.Errorf("holds = %t, manual steps %+v, records %s", n.holds(v), plan.Manual, records)
				}
				unproven := planOn(t, &Evidence{Unproven: e.Proven}, backup)
				if unproven.Withdrawn+unproven.Suspended > 0 || (len(unproven.Manual) > 0) != (n.reported || plan.Withdrawn > 0) {
					t.Errorf("unproven evidence must only be reported, got %+v", unproven)
				}
			})
		}
	}
}

// FuzzEvidence checks that no record that passes validation can prevent a recovery.
func FuzzEvidence(f *testing.F) {
	p := pkitest.NewPKI(f, 2)
	serial := p.Issue(0, "a.test").Serial()
	var backups []*state.View
	for i, n := range append(narrowings(p.Ledger.View()), narrowing{after: []command.Body{
		&command.RevokeCertificates{Items: []command.RevokeItem{{Serial: serial, Reason: lifecycle.KeyCompromise}}},
		&command.Revoke{Key: "corp", Node: p.Nodes[1], Reason: lifecycle.KeyCompromise},
		&command.Revoke{Key: "corp", Reason: lifecycle.Superseded},
	}}) {
		backup, records := n.run(f, p)
		backups = append(backups, backup)
		f.Add(uint8(i), records)
	}
	f.Fuzz(func(t *testing.T, i uint8, records []byte) {
		v := backups[int(i)%len(backups)]
		for _, signer := range []lifecycle.NodeID{p.Nodes[0], ""} {
			if e, err := decodeEvidence(v, records, signer); err == nil {
				restoreOn(t, e, v)
			}
		}
	})
}

func TestRevokedACMESecretIsReportedUntilRotated(t *testing.T) {
	n := newNode(t)
	rotate := func(l *ledgertest.Ledger, secret byte, atOnce bool) {
		l.Pass(t, time.Minute)
		l.Must(t, &command.RotateACMESecret{Digest: bytes.Repeat([]byte{secret}, 32), AtOnce: atOnce})
	}
	rotate(n.ledger, 1, false)
	survivor := ledgertest.New(t, ledgertest.WithNode(n.ledger.NodeID()), ledgertest.WithClock(n.ledger.Clock()), ledgertest.WithState(n.ledger.Rows()))
	rotate(n.ledger, 2, true)
	for i, atOnce := range []bool{false, true} {
		rotate(survivor, byte(3+i), atOnce)
		plan := planOn(t, historyOf(t, survivor.View(), n.ledger.View(), n.ledger.NodeID()), survivor.View())
		if (len(plan.Manual) == 0) != atOnce {
			t.Errorf("after a rotation with atOnce = %t: manual steps %+v", atOnce, plan.Manual)
		}
	}
}

func TestRestoreReportsSealsInTheBackup(t *testing.T) {
	n := newNode(t)
	const open, lifted = "0000000000000001", "0000000000000002"
	old := ledgertest.NodeID("node2")
	for _, id := range []string{open, lifted} {
		n.ledger.Must(t, &command.ReportSeal{Node: old, ID: id, By: "root", SealedAt: n.ledger.Clock().At()})
	}
	n.ledger.Must(t, &command.SetNodeStatus{ID: old, Status: lifecycle.Quarantined})
	backup := n.ledger.View()
	node := ledgertest.Record(ledgertest.NodeID("restored"), "node2")
	restored := ledgertest.New(t, ledgertest.WithNode(node.ID), ledgertest.WithState(n.ledger.Rows()))
	begin := &command.BeginEpoch{Epoch: 2, Incarnation: node.Incarnation, Node: &node, Replaces: old}
	restored.Must(t, begin)
	n.ledger.Must(t, &command.LiftSeal{Node: old, ID: lifted})

	e := historyOf(t, backup, n.ledger.View(), n.ledger.NodeID())
	e.Proven = append(Restrictions(backup.Node(old), backup.Clock()), e.Proven...)
	trial, err := state.NewTrial(restored.View())
	if err != nil {
		t.Fatal(err)
	}
	migrate(t, trial, restored.Command(begin).Header)
	plan, err := e.Plan(trial, restored.Command(begin).Header)
	if err != nil || len(plan.Manual) != 2 || plan.Manual[0].Record.Name != open || plan.Manual[1].Kind != state.EventNodeQuarantined {
		t.Errorf("got %+v, %v; want the open seal and the quarantine", plan.Manual, err)
	}
}

func TestEvidenceSparesReusedVersionNumber(t *testing.T) {
	n := newNode(t)
	n.activeKey("ci")
	restored := ledgertest.New(t, ledgertest.WithNode(n.ledger.NodeID()), ledgertest.WithClock(n.ledger.Clock()), ledgertest.WithState(n.ledger.Rows()))
	prepare := &command.PrepareVersion{Key: "ci", Version: 2, Instances: n.intents("ci", 2)}
	n.ledger.Must(t, prepare)
	n.bind("ci", 2)
	n.ledger.Must(t, &command.Revoke{Key: "ci", Versions: []uint64{2}, Reason: lifecycle.KeyCompromise})
	restored.Pass(t, time.Hour)
	restored.Must(t, prepare)
	plan, v := restoreOn(t, historyOf(t, restored.View(), n.ledger.View(), n.ledger.NodeID()), restored.View())
	if got := v.Version("ci", 2).State; got != lifecycle.PreActivation || len(plan.Compromised) != 2 {
		t.Errorf("the new version 2 is %s, and the banned kids are %v", got, plan.Compromised)
	}
}
