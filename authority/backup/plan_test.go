package backup

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// activeKey makes a key whose version is active on both nodes.
func (n *node) activeKey(name lifecycle.KeyID) {
	n.t.Helper()
	p := lifecycle.DefaultPolicy(lifecycle.ForArtifact, lifecycle.ES256)
	n.ledger.Must(n.t, &command.CreateKey{Name: name, Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r", Policy: p, Instances: n.intents(name, 1)})
	n.bind(name, 1)
	n.ledger.Must(n.t, &command.ActivateVersion{Key: name, Version: 1})
}

func (n *node) intents(name lifecycle.KeyID, version uint64) (out []command.Intent) {
	for _, m := range n.ledger.View().Nodes() {
		out = append(out, command.Intent{Node: m.ID, CKAID: ledgertest.CKAID(fmt.Sprint(name, version, m.ID))})
	}
	return out
}

func (n *node) bind(name lifecycle.KeyID, version uint64) {
	n.t.Helper()
	for _, in := range n.intents(name, version) {
		spki := []byte(fmt.Sprint("public key ", name, version, in.Node))
		der := append([]byte{0x30, 0x81, byte(len(spki))}, spki...)
		sum := sha256.Sum256(der)
		n.ledger.Must(n.t, &command.BindInstance{Key: name, Version: version, Node: in.Node, CKAID: in.CKAID, SPKI: der, KID: base64.RawURLEncoding.EncodeToString(sum[:]), Driver: "soft"})
	}
}

// planOn makes the plan for a state.
func planOn(t *testing.T, e *Evidence, v *state.View) Plan {
	t.Helper()
	plan, _ := restoreOn(t, e, v)
	return plan
}

// TestPlanWithdrawsAgain: on top of the older state, everything that was withdrawn since is
// withdrawn, and nothing else.
func TestPlanWithdrawsAgain(t *testing.T) {
	n := newNode(t)
	for _, name := range []lifecycle.KeyID{"leaked", "held", "released", "ended", "partly", "rotated", "untouched"} {
		n.activeKey(name)
	}
	person := func(name string) command.Body {
		return &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Auditor, Keys: "*"}}}}
	}
	for _, name := range []string{"carol", "dave"} {
		n.ledger.Must(t, person(name))
		hash := sha256.Sum256([]byte(name))
		n.ledger.Must(t, &command.AddToken{ID: "token-" + name, Principal: name, Hash: hash[:], ExpiresAt: n.ledger.Clock().At().Add(lifecycle.Day)})
	}
	if err := n.writeWithdrawals(t.Context(), n.ledger.View(), new(withdrawn)); err != nil { // from here on
		t.Fatal(err)
	}
	old := n.ledger.Rows()
	since := n.ledger.Clock().At().Add(-lifecycle.Hour)
	node2 := ledgertest.NodeID("node2")
	for _, body := range []command.Body{
		&command.Revoke{Key: "leaked", Reason: lifecycle.KeyCompromise, CompromisedSince: since, Comment: "laptop stolen"},
		&command.SuspendVersion{Key: "held", Version: 1, Comment: "odd"},
		&command.SuspendVersion{Key: "released", Version: 1},
		&command.ResumeVersion{Key: "released", Version: 1},
		&command.DeactivateVersion{Key: "ended", Version: 1},
		&command.Revoke{Key: "partly", Node: node2, Reason: lifecycle.KeyCompromise},
		&command.PrepareVersion{Key: "rotated", Version: 2, Instances: n.intents("rotated", 2)},
		&command.RevokePrincipal{Name: "carol"},
		&command.RevokeToken{ID: "token-dave"},
		person("erin"),
		&command.RevokePrincipal{Name: "erin"}, // unknown to the older state
	} {
		n.ledger.Must(t, body)
	}
	n.bind("rotated", 2)
	n.ledger.Must(t, &command.ActivateVersion{Key: "rotated", Version: 2, Early: true, Comment: "x"})
	n.ledger.Must(t, &command.PrepareVersion{Key: "ended", Version: 2, Instances: n.intents("ended", 2)})
	n.bind("ended", 2)
	n.ledger.Must(t, &command.Revoke{Key: "ended", Versions: []uint64{2}, Reason: lifecycle.KeyCompromise})
	if err := n.writeWithdrawals(t.Context(), n.ledger.View(), new(withdrawn)); err != nil {
		t.Fatal(err)
	}

	restored := ledgertest.New(t, ledgertest.WithNode(n.ledger.NodeID()), ledgertest.WithState(old))
	e := n.evidence(restored.View())
	plan := planOn(t, e, restored.View())
	if lost := []lifecycle.LostVersion{{Key: "ended", Version: 2}}; !slices.Equal(plan.Lost, lost) {
		t.Errorf("withdrawn and lost are %v, want %v", plan.Lost, lost)
	}
	for _, body := range plan.Commands {
		restored.Must(t, body)
	}
	v := restored.View()
	for name, want := range map[lifecycle.KeyID]lifecycle.State{"leaked": lifecycle.Compromised, "held": lifecycle.Suspended, "released": lifecycle.Active, "ended": lifecycle.Deactivated,
		"partly": lifecycle.Active, "rotated": lifecycle.Active, "untouched": lifecycle.Active} {
		if got := v.Version(name, 1).State; got != want {
			t.Errorf("%s is %s, not %s", name, got, want)
		}
	}
	if r := v.Version("leaked", 1).Revocation; r == nil || r.CompromisedSince != since || r.Comment != "laptop stolen" || r.Reason != lifecycle.KeyCompromise {
		t.Errorf("the revocation is %+v", r)
	}
	if a, b := v.Instance("partly", 1, n.ledger.NodeID()).Condition, v.Instance("partly", 1, node2).Condition; a != lifecycle.Ready || b != lifecycle.InstanceBad {
		t.Errorf("the instances of partly are %s and %s", a, b)
	}
	if v.Principal("carol").RevokedAt == 0 || v.Principal("dave").RevokedAt != 0 || v.Token("token-carol").RevokedAt == 0 || v.Token("token-dave").RevokedAt == 0 {
		t.Error("principals and tokens are not as they were")
	}
	if plan.Withdrawn != 6 || len(plan.Reapplied) != 6 || len(plan.Manual) > 0 {
		t.Errorf("%d withdrawn, by hand %v", plan.Withdrawn, plan.Manual)
	}
	if again := planOn(t, e, v); len(again.Commands) > 0 {
		t.Errorf("a second plan has %d commands: %+v", len(again.Commands), again.Commands[0])
	}

	e.Unproven, e.Proven = e.Proven, nil
	restored = ledgertest.New(t, ledgertest.WithNode(n.ledger.NodeID()), ledgertest.WithState(old))
	plan = planOn(t, e, restored.View())
	for _, body := range plan.Commands {
		for _, w := range body.(*command.ReapplyWithdrawals).Records {
			if w.Kind != lifecycle.VersionSuspended {
				t.Errorf("without proof: %s", &w)
			}
		}
		restored.Must(t, body)
	}
	if s := restored.View().Version("leaked", 1).State; s != lifecycle.Suspended {
		t.Errorf("without proof, leaked is %s", s)
	}
	if !slices.ContainsFunc(plan.Manual, func(m Manual) bool { return m.Before == "carol" && m.Next == "chancery principal revoke carol" }) {
		t.Errorf("by hand: %+v", plan.Manual)
	}
}

// TestPlanRevokesCertificates, also those of one leaf about many, and those that the older
// state has no record of.
func TestPlanRevokesCertificates(t *testing.T) {
	const batch = 32
	rows, m := ledgertest.NewMemory(), state.NewMachine()
	index := uint64(0)
	apply := func(entries ...[]byte) *state.View {
		t.Helper()
		for _, e := range entries {
			index++
			if o := m.Apply(rows, index, 0, e); !o.OK() {
				t.Fatalf("entry %d: %v", index, o.Err())
			}
		}
		root, pinned := m.FinishBatch(rows), rows.Snapshot()
		return state.NewView(root, func(read func(state.Reader) error) error { return read(pinned) })
	}
	apply(append([][]byte{fsmtest.Genesis()}, fsmtest.PKI()...)...)
	before := apply(fsmtest.RaiseFormat(int(index) + 1))
	intents, record := fsmtest.Issue(0, batch)
	old := apply(intents, record)
	at := fsmtest.CertAt(batch, batch)
	v := apply(fsmtest.Revoke(0, 3, batch, at), fsmtest.Revoke(10, 20, batch, at)) // three leaves, and one for twenty
	for name, backup := range map[string]*state.View{"with rows": old, "without rows": before} {
		e := historyOf(t, backup, v, fsmtest.NodeID)
		plan, restored := restoreOn(t, e, backup)
		if plan.Withdrawn != 23 || len(plan.Commands) != 1 {
			t.Errorf("%s: %d withdrawn by %d commands, want 23 by 1", name, plan.Withdrawn, len(plan.Commands))
		}
		checkSameCRL(t, fsmtest.IssuerKID, restored, v)
		if again := planOn(t, e, v); len(again.Commands) > 0 {
			t.Errorf("the newest state is told to %+v", again.Commands)
		}
	}
}

// TestPlanOfWhatIsRefused: a withdrawal that an older state refuses is replaced by what it
// accepts, and an admin has to look at what is left.
func TestPlanOfWhatIsRefused(t *testing.T) {
	n := newNode(t)
	n.activeKey("next")
	n.ledger.Must(t, &command.PrepareVersion{Key: "next", Version: 2, Instances: n.intents("next", 2)})
	n.bind("next", 2)
	roles := []lifecycle.Grant{{Role: lifecycle.Approver, Keys: "*"}, {Role: lifecycle.Signer, Keys: "*"}}
	for _, name := range []string{"alice", "bob"} {
		n.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Person, Grants: roles, SSHKeys: []string{sshKey(t)}}})
	}
	n.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "carol", Kind: lifecycle.Person, Grants: roles[1:]}})
	hash := sha256.Sum256([]byte("bob"))
	n.ledger.Must(t, &command.AddToken{ID: "token-bob", Principal: "bob", Hash: hash[:], ExpiresAt: n.ledger.Clock().At().Add(lifecycle.Day)})
	settings := n.ledger.View().Cluster().Settings
	for _, verb := range []lifecycle.ApprovalVerb{lifecycle.ApproveCluster, lifecycle.ApprovePrincipals} {
		settings.Approvals = append(settings.Approvals, lifecycle.ApprovalRule{Verb: verb, Needs: 1, Approvers: []string{"alice", "bob"}})
	}
	n.ledger.Must(t, &command.SetSettings{Settings: settings})

	e := new(Evidence)
	for i, l := range []state.Leaf{
		{Kind: "principal.revoked", Before: "alice"},
		{Kind: "principal.revoked", Before: "bob"}, // possible after others were named in the rules
		{Kind: "principal.revoked", Before: ledgertest.Admin},
		{Kind: "principal.changed", After: "carol", Detail: "signer:ci-* auditor:*"},
		{Kind: "principal.changed", After: "dave", Detail: "signer:ci-*"}, // unknown to this state
		{Kind: "key.deactivated", Key: "next", Version: 2},                // it was active then
	} {
		l.Index = uint64(1000 + i)
		for _, r := range convertEvents(1, []*state.Leaf{&l}, nil) {
			e.Proven = append(e.Proven, newWithdrawal(&r, "", ""))
		}
	}
	plan := planOn(t, e, n.ledger.View())
	for _, body := range plan.Commands {
		n.ledger.Must(t, body)
	}
	v := n.ledger.View()
	if v.Principal("alice").RevokedAt == 0 || v.Token("token-bob").RevokedAt == 0 || v.Principal("bob").SignsWith("next") {
		t.Errorf("rights came back: %+v, %+v", v.Principal("alice"), v.Principal("bob"))
	}
	if p := v.Principal("carol"); !p.SignsWith("ci-x") || p.SignsWith("next") || len(p.Grants) != 1 {
		t.Errorf("carol has %v", p.Grants)
	}
	if s := v.Version("next", 2).State; s != lifecycle.Deactivated {
		t.Errorf("version 2 is %s", s)
	}
	want := []struct{ next, why string }{
		{"chancery principal revoke bob", "needs 1 approvers"},
		{"chancery principal revoke " + ledgertest.Admin, "last admin"},
		{"chancery principal show carol", "does not say"},
	}
	if len(plan.Manual) != len(want) {
		t.Fatalf("by hand: %+v", plan.Manual)
	}
	for i, m := range plan.Manual {
		if m.Next != want[i].next || !strings.Contains(m.Why, want[i].why) {
			t.Errorf("%s %s: %s; next %s", m.Kind, m.Before, m.Why, m.Next)
		}
	}
}

func sshKey(t *testing.T) string {
	t.Helper()
	public, _, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	key, err := ssh.NewPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))
}
